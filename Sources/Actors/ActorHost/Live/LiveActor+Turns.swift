import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import ScheduleCore
import TimeAndChance
import WorkflowCore

extension LiveActor {
    /// Records a turn together with `extra`, and publishes its events after the commit (W3).
    func record(_ turn: RecordableTurn, also extra: [TurnOperation] = [], _ then: @escaping () -> Void) {
        let extra = extra + sending(turn.posts)
        record(turn.destroys ? ending(extra) : turn.operations + extra) { [self] in
            if !turn.broadcasts.isEmpty { log.subscriptions.publish(turn.broadcasts, of: address) }
            then()
        }
        if turn.destroys {
            beDestroyed()
        } else if turn.hasMessages || turn.hasSchedules {
            if turn.hasMessages { run.offerMessages() }
            // Some may be for later.
            arm()
        }
    }

    /// Adds messages to the partition's outbox, and returns their operations for the next record.
    func sending(_ posts: [OutgoingPost]) -> [TurnOperation] {
        posts.map { log.outbox.post(message($0)).operation }
    }

    /// The record of the actor's end is on its way: whoever waits is told, and its key is free when the
    /// tables know.
    private func beDestroyed() {
        lifecycle.leave(isParked ? .release : nil)
        log.actors.stalled.remove(id)
        log.actors.unreadable[id] = nil
        endActions(.destroyed(address))
        let ended = run.record
        whenCommitted { [self] in
            slot.queue.failSenders(.destroyed(address))
            log.actors.runEnded(ended, at: address)
        }
        leave()
    }
}
