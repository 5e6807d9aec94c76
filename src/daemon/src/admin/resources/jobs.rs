//! `/v1/jobs` and `/v1/jobs/{job}`: submits, lists, reads and controls jobs.

use std::str::FromStr;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use collective_api::call::{self, unexpected_response};
use collective_api::{ErrorCode, JobEdit, JobOrder, JobPage, JobReport, JobResource, Refusal, Request, StoredJobs};

use super::conditions::{Conditions, etag_of};
use super::query::Parameters;
use super::{Reply, json_response, refuse_body, with_header};
use crate::admin::api::Api;
use crate::admin::caller::Caller;
use crate::admin::exclusions;
use crate::admin::routes::{read_json, set_idempotency_key, with_warnings};

const JOB_EXAMPLE: &str = r#"{"nodes": "n1", "run": {"action": "power", "arguments": ["on"]}}"#;
const ORDER_EXAMPLE: &str = r#"{"order": "pause"}"#;

type JobId = Result<Path<String>, PathRejection>;

pub(in crate::admin) async fn list(State(api): State<Api>, caller: Caller, uri: Uri) -> Reply {
    let parameters = Parameters::parse(&uri, &["cursor", "limit", "stale"])?;
    let limit = parameters.limit()?;
    let after = parameters.cursor()?;
    // The number of stored jobs is limited, so all of them can be read for each page.
    let StoredJobs { mut jobs, stale, .. } = read(&api, &caller, None, &parameters).await?;
    jobs.retain(|job| Some(Cursor::of(job)) > after);
    jobs.sort_by_cached_key(Cursor::of);
    let next_cursor = if jobs.len() > limit { Some(Cursor::of(&jobs[limit - 1]).0) } else { None };
    jobs.truncate(limit);
    Ok(json_response(StatusCode::OK, &JobPage { schema: Default::default(), items: jobs, next_cursor, stale }))
}

pub(in crate::admin) async fn get(
    State(api): State<Api>,
    caller: Caller,
    id: JobId,
    uri: Uri,
    headers: HeaderMap,
) -> Reply {
    let parameters = Parameters::parse(&uri, &["nodes", "stale"])?;
    let conditions = Conditions::parse(&headers)?;
    let found = read(&api, &caller, Some(parse_id(id)?), &parameters).await?;
    // The response omits the job of another user.
    if found.jobs.is_empty() {
        return Err(Refusal::new(ErrorCode::NotFound, "job not found", "list them: GET /v1/jobs").into());
    }
    let job = only_job(found)?;
    Ok(conditions.respond(&job, &etag_of(&job), true)?)
}

pub(in crate::admin) async fn submit(
    State(api): State<Api>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let mut request =
        Request::SubmitJob(call::SubmitJob { job: read_json(body, JOB_EXAMPLE).await?, idempotency_key: None });
    set_idempotency_key(&mut request, &headers)?;
    let warnings = exclusions::check(&api, &caller, &request).await?;
    let job = write(&api, &caller, request, &uri, &headers).await?;
    let response = with_warnings(json_response(StatusCode::CREATED, &job), warnings);
    Ok(with_header(response, header::LOCATION, &format!("/v1/jobs/{}", job.job.id)))
}

pub(in crate::admin) async fn patch(
    State(api): State<Api>,
    caller: Caller,
    id: JobId,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let JobEdit { order } = read_json(body, ORDER_EXAMPLE).await?;
    let request = Request::ControlJob(call::ControlJob { job: parse_id(id)?, order });
    Ok(json_response(StatusCode::ACCEPTED, &write(&api, &caller, request, &uri, &headers).await?))
}

pub(in crate::admin) async fn cancel(
    State(api): State<Api>,
    caller: Caller,
    id: JobId,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    refuse_body(&body)?;
    let request = Request::ControlJob(call::ControlJob { job: parse_id(id)?, order: JobOrder::Cancel });
    Ok(json_response(StatusCode::ACCEPTED, &write(&api, &caller, request, &uri, &headers).await?))
}

async fn read(api: &Api, caller: &Caller, job: Option<String>, parameters: &Parameters) -> Result<StoredJobs, Refusal> {
    let nodes = parameters.flag("nodes")?;
    let stale = parameters.flag("stale")?;
    if !stale {
        api.pass_read_barrier(caller).await?;
    }
    api.call(Request::Jobs(call::Jobs { job, nodes, stale }), caller).await
}

async fn write(
    api: &Api,
    caller: &Caller,
    request: Request,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<JobResource, Refusal> {
    Parameters::parse(uri, &[])?;
    // A job advances without the write lock, so no condition on its state could be atomic.
    if Conditions::parse(headers)? != Conditions::default() {
        let message = "If-Match and If-None-Match are not supported for changes of jobs";
        return Err(Refusal::new(ErrorCode::Usage, message, "to submit a job only once, use Idempotency-Key"));
    }
    only_job(api.call(request, caller).await?)
}

fn only_job(mut found: StoredJobs) -> Result<JobResource, Refusal> {
    let job = found.jobs.pop().ok_or_else(unexpected_response)?;
    Ok(JobResource { schema: Default::default(), job, stale: found.stale })
}

fn parse_id(id: JobId) -> Result<String, Refusal> {
    id.map(|Path(id)| id).map_err(|error| Refusal::new(ErrorCode::Usage, error.body_text(), ""))
}

/// The place of a job in the list: its time, a dash and its ID. Times in RFC 3339 sort like their texts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cursor(String);

impl Cursor {
    fn of(job: &JobReport) -> Self {
        Self(format!("{}-{}", job.submitted, job.id))
    }
}

impl FromStr for Cursor {
    type Err = humantime::TimestampError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (time, _id) = text.rsplit_once('-').unwrap_or_default();
        humantime::parse_rfc3339(time).map(|_| Self(text.to_owned()))
    }
}
