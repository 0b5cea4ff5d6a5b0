import ApusCLI

/// Sends management commands, such as pause, cancel and rewind, to actors in any state.
struct Management: Feature {
    enum Operation: Codable {
        case pause, resume, recover, retry, restart, park, release, destroy
        case cancel(rollback: Bool)
        /// A command whose `ifStatus` does not match the run.
        case outdated(command: String)
        /// Previews and then performs a rewind to a completed history entry. An `entriesBack` of 0 selects
        /// the last entry.
        case rewind(entriesBack: Int)
    }

    static var closingOperations: [Operation] { [.release, .resume] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let rewind = Operation.rewind(entriesBack: dice.number(0...3))
        return dice.pick([
            .pause, .resume, .resume, .recover, .retry, .restart, .park, .release, .release, .destroy,
            .cancel(rollback: true), .cancel(rollback: false), rewind, rewind,
            .outdated(command: dice.pick(["cancel", "restart", "pause", "park"])),
        ])
    }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        // Skip restart, destroy, cancel and rewind for the child actor, because they would make the parent's
        // result unpredictable.
        let isChild = actor.key == ActorKeys.child
        switch operation {
        case .pause: try await change(actor, by: "pause", to: "paused")
        case .resume: try await actor.sendCommand("resume")
        case .recover: try await actor.sendCommand("recover")
        case .retry: try await actor.sendCommand("retry")
        case .outdated(let name):
            let response = try await actor.sendCommand(name, #"{"ifStatus":["quarantined"]}"#)
            try verify(!response.didChange, "a command for another status changes nothing", "\(response)")
        case .park:
            if try await actor.sendCommand("park").didChange { actor.isParked = true }
        case .release:
            let response = try await actor.sendCommand("release")
            try verify(response.didChange == actor.isParked, "release resumes a parked actor", "\(response)")
            actor.isParked = false
        case .restart where !isChild: try await actor.sendCommand("restart", event: .restarted)
        case .destroy where !isChild: try await actor.destroy()
        case .cancel(let rollback) where !isChild: try await cancel(actor, rollback: rollback)
        case .rewind(let entriesBack) where !isChild: try await rewind(actor, entriesBack)
        case .restart, .destroy, .cancel, .rewind: break
        }
    }

    private func change(_ actor: TestActor, by command: String, to status: String) async throws {
        guard try await actor.sendCommand(command).didChange, !actor.isParked else { return }
        let run = try await actor.world.get(actor.path).body["run"]
        try verify(run?["status"]?.string == status, "\(command) changes the status", "\(run ?? .null)")
    }

    private func cancel(_ actor: TestActor, rollback: Bool) async throws {
        let response = try await actor.sendCommand(
            "cancel", #"{"rollback":\#(rollback)}"#, event: .cancelled(rollback: rollback))
        guard response.didChange, actor.status == "failed" else { return }
        let description = try await actor.world.get(actor.path).body
        let reasons: [String] = description["problems"]?.array?.compactMap { $0["reason"]?.string } ?? []
        try verify(!reasons.contains("failed"), "cancel closes the problem of a failed run", "\(description)")
    }

    private func rewind(_ actor: TestActor, _ entriesBack: Int) async throws {
        let entries = try await actor.world.get(actor.path + "/history").body["entries"]?.array ?? []
        // Choose only among completed entries. Unfinished entries vary, depending on whether the actor has
        // hibernated.
        let paths = entries.filter { $0["status"]?.string == "completed" }.compactMap { $0["path"] }
        guard let path = paths.suffix(entriesBack + 1).first else { return }
        let preview = try await actor.sendCommand("rewind", #"{"step":\#(path),"preview":true}"#)
        for effect in actor.effectsInFlight where preview.isSuccess {
            try verify(
                [effect.step, effect.key].contains { preview.description.contains($0) },
                "a preview lists the steps in flight", "\(effect.workID) is missing from \(preview)")
        }
        try await actor.sendCommand("rewind", #"{"step":\#(path)}"#, event: .rewound)
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            (actor.status == "parked") == actor.isParked, "only an operator parks an actor", actor.runSummary)
        try verify(
            actor.status != "stalled" && actor.status != "quarantined",
            "a run whose code fits its history is not blocked", actor.runSummary)
    }
}
