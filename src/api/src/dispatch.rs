//! Leads from a [`Request`] to the code for its struct, and makes the compiler demand that code.
//!
//! [`Request::visit`] and [`Request::hand_to`] accept only a visitor that covers every row of the table. A visitor
//! covers many rows at once, by one of their cells. For example, the one that checks rights covers each row with
//! a fixed right, and each row with `Checked` whose struct implements `Authorize`. A missing right is thus a compile
//! error. `docs/internals/adding-a-command.md` lists the trait that each cell demands.

use std::fmt;

use crate::Request;

/// Code that works on the struct of any request.
pub trait Visitor {
    /// Its result.
    type Output;
}

/// The part of a visitor for the struct `C`, whose cells `served_by`, `right` and `effect` are of these [`kind`]s.
pub trait Visit<C, Handler, Access, Effect>: Visitor {
    /// Works on the struct.
    fn visit(self, call: &C) -> Self::Output;
}

/// Like [`Visit`], for a visitor that keeps the struct.
pub trait Take<C, Handler>: Visitor {
    /// Works on the struct.
    fn take(self, call: C) -> Self::Output;
}

/// The kinds of cells that visitors distinguish.
pub mod kind {
    /// The table has the right, if the request needs one.
    pub enum Fixed {}
    /// The right depends on the arguments.
    pub enum Checked {}

    /// The request has an audit record.
    pub enum Audited {}
    /// The request has no audit record of its own.
    pub enum Unaudited {}

    /// A snapshot answers the request.
    pub enum Query {}
    /// The planner computes the values that the request writes.
    pub enum Write {}
    /// The planner decides the whole next step of the request.
    pub enum Step {}
    /// The planner's pipeline itself takes the request apart.
    pub enum Pipeline {}
    /// The view of the core answers the request.
    pub enum Lookup {}
    /// The core executes the request.
    pub enum Command {}
    /// The daemon serves the request.
    pub enum Daemon {}
}

/// The kind of each cell.
pub(crate) mod kind_of {
    pub(crate) use super::kind::{
        Audited as Exposes, Audited as Manages, Audited as Revokes, Audited as Writes, Command as Skip,
        Command as Wait, Daemon, Lookup as View, Pipeline as Import, Pipeline as Preview, Query as Managers,
        Query as Snapshot, Step as Jobs, Step as Sites, Unaudited as Notes, Unaudited as Reads, Unaudited as Acts,
        Write as Nodes, Write as Settings,
    };
}

/// Prints a request as its struct.
struct Printer<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl Visitor for Printer<'_, '_> {
    type Output = fmt::Result;
}

impl<C: fmt::Debug, Handler, Access, Effect> Visit<C, Handler, Access, Effect> for Printer<'_, '_> {
    fn visit(self, call: &C) -> fmt::Result {
        call.fmt(self.0)
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visit(Printer(formatter))
    }
}
