import ApusBase

extension DocumentEncoder {
    /// Writes the same JSON as the synthesized `Encodable` conformance, which is too slow to run for every
    /// actor creation.
    func writeActor(_ actor: ActorDocument) {
        bytes.reserveCapacity(512)
        open("{", "}")
        member("kind", actor.kind)
        beginValue("key").open("[", "]")
        for part in actor.key { beginValue().encode(part) }
        close()
        member("createdAt", actor.createdAt)
        beginValue("awake").encode(actor.awake)
        member("kept", actor.kept)
        member("expiresAt", actor.expiresAt)
        member("state", actor.state)
        member("input", actor.input)
        member("attributes", actor.attributes)
        if let run = actor.run { beginValue("run").writeRun(run) }
        member("parent", actor.parent)
        member("callers", actor.callers)
        member("queues", actor.queues)
        member("undelivered", actor.undelivered)
        member("schedules", actor.schedules)
        member("limits", actor.limits)
        close()
    }

    private func writeRun(_ run: RunDocument) {
        open("{", "}")
        member("status", run.status.rawValue)
        member("since", run.since)
        member("startedAt", run.startedAt)
        member("id", run.id)
        member("reason", run.reason)
        member("waitingFor", run.waitingFor)
        member("explanation", run.explanation)
        member("step", run.step)
        member("error", run.error)
        member("waits", run.waits)
        member("awaits", run.awaits)
        member("failedBranches", run.failedBranches)
        member("open", run.open)
        member("output", run.output)
        member("failure", run.failure)
        member("previous", run.previous)
        member("steering", run.steering)
        member("strikes", run.strikes)
        close()
    }

    private func member<Value: Encodable>(_ name: String, _ value: Value?) {
        if let value { beginValue(name).write(value) }
    }
}
