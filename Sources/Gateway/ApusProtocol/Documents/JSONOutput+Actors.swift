extension JSONOutput {
    /// Writes the same JSON as the synthesized `Encodable` conformance, which is too slow to run for every
    /// actor creation.
    func writeActor(_ actor: ActorDocument) {
        bytes.reserveCapacity(512)
        writeObject {
            member("kind", actor.kind)
            member("key", actor.key)
            member("createdAt", actor.createdAt)
            member("awake", actor.awake)
            member("kept", actor.kept)
            member("expiresAt", actor.expiresAt)
            member("expiryPreventedBy", actor.expiryPreventedBy)
            member("state", actor.state)
            member("input", actor.input)
            member("inputDiscarded", actor.inputDiscarded)
            member("attributes", actor.attributes)
            if let run = actor.run {
                beginMember("run")
                writeRun(run)
            }
            member("parent", actor.parent)
            member("callers", actor.callers)
            member("queues", actor.queues)
            member("undelivered", actor.undelivered)
            member("schedules", actor.schedules)
            member("failedSchedules", actor.failedSchedules)
            member("problems", actor.problems)
            member("limits", actor.limits)
        }
    }

    private func writeRun(_ run: RunDocument) {
        writeObject {
            member("status", run.status.rawValue)
            member("since", run.since)
            member("startedAt", run.startedAt)
            member("id", run.id)
            member("reason", run.reason)
            member("waitingFor", run.waitingFor)
            member("activity", run.activity)
            member("explanation", run.explanation)
            member("step", run.step)
            member("error", run.error)
            member("waits", run.waits)
            member("activities", run.activities)
            member("awaits", run.awaits)
            member("failedBranches", run.failedBranches)
            member("open", run.open)
            member("output", run.output)
            member("failure", run.failure)
            member("previous", run.previous)
            member("steering", run.steering)
            member("strikes", run.strikes)
            member("owedRollbacks", run.owedRollbacks)
            member("closedBy", run.closedBy)
        }
    }
}
