//! Tests of what a member retains from the voters' answers to a read barrier.

use collective_protocols::sync::SyncMessage;

use super::*;

impl Mesh {
    fn begin_barrier(&mut self) {
        let m1 = self.member(1);
        m1.core.data.barrier.begin();
        m1.core.data.update_barrier(&mut m1.core.cx);
        m1.handle(Event::Wake);
        self.deliver();
    }
}

#[test]
fn a_barrier_learns_the_time_of_the_latest_change_and_the_next_answer_omits_that_change() {
    let mut mesh = Mesh::start(&[Voter, Voter], &[]);
    mesh.define("n1", &[]);
    mesh.begin_barrier();
    assert_eq!(mesh.view(1).data.barrier.latest(), mesh.view(2).documents().values().latest());

    mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Tips(_))));
    mesh.begin_barrier();
    let [Message::Sync(SyncMessage::Tips(answer))] = &mesh.intercepted[..] else { panic!("{:?}", mesh.intercepted) };
    assert_eq!(answer.tips, []);
}
