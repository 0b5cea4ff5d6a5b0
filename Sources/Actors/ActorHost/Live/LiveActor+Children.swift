import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import TimeAndChance
import WorkflowCore

/// Starts child runs, and cancels those that end with this run.
extension LiveActor {
    @concurrent func start(
        _ name: String, in scope: WorkflowCore.Node, _ start: OutgoingCall, endsWithParent: Bool
    ) async throws {
        try Self.checkSize(start.input, "the input")
        let child = start.target.description
        var prepared: (call: OutgoingCall, isReplay: Bool)?
        while prepared == nil {
            prepared = try await inOpenRun(scope) { self.prepare(start, name, in: scope, endsWithParent) }
            if prepared == nil { try await makeRoom(in: scope) }
        }
        guard let (call, isReplay) = prepared else { return }
        let isOwn: Bool
        do {
            isOwn = try await self.call(name, in: scope, checked: call, within: nil) == Array("true".utf8)
        } catch let error as ActorError {
            try await inOpenRun(scope) { self.run.stopExpecting(child: child) }
            throw error
        }
        guard endsWithParent else { return }
        // The next record stores this. Until then, a replay or `startingChildren` covers the child.
        try await inOpenRun(scope) {
            // An actor that already existed is not this run's child.
            guard isOwn else { return self.run.stopExpecting(child: child) }
            // A replay also passes children that were forgotten because they had ended.
            if !self.run.adopt(child: child), !isReplay { self.stall(Self.tooManyChildren) }
        }
    }

    /// Builds the call that starts a child; nil if the run has no room for another child.
    private func prepare(
        _ start: OutgoingCall, _ name: String, in scope: WorkflowCore.Node, _ endsWithParent: Bool
    ) -> (call: OutgoingCall, isReplay: Bool)? {
        guard run.history.node(named: name, in: scope) == nil, !run.history.isReplayOnly(scope) else {
            return (start, true)
        }
        guard !endsWithParent || run.hasRoom(for: start.target.description) else { return nil }
        guard shard.store.formatVersion >= .v3 else { return (start, false) }
        if endsWithParent { run.expect(child: start.target.description) }
        var call = start
        call.action = ChildCall.action
        call.input = ChildCall(.start(input: start.input), from: link(name, in: scope)).encoded()
        return (call, false)
    }

    @concurrent func release(_ child: ActorAddress) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            self.run.forget(child: child.description)
            resume(.success(()))
        }
    }

    func cancelChildren() -> [TurnOperation] {
        let steering = Steering(.cancel(undoing: true), by: address.description)
        var calls = run.takeChildren().map { ($0, steering.action, steering.document.bytes) }
        calls += run.takeStartingChildren().map {
            ($0, ChildCall.action, ChildCall(.cancel, from: link("", in: .root)).encoded())
        }
        return calls.compactMap { child, action, input in
            ActorAddress(path: child).map {
                log.outbox.post(message(.call(action: action, input: input), to: $0)).operation
            }
        }
    }

    private func link(_ name: String, in scope: WorkflowCore.Node) -> ParentLink {
        var actor = RunLife()
        actor.origin = run.record.life.origin
        let digest = run.history.inputDigest(in: run.history.branch(of: scope))
        return ParentLink(
            actor: Self.runName(shard.store.identity, address, id, actor),
            run: digest.qualifying(run.record.life.stepName(runName, nil)),
            path: HistoryPath(run.history.path(of: scope).components + [.name(name)]))
    }

    /// Performs synchronous work on the shard, unless the code of the scope has been closed.
    @concurrent private func inOpenRun<Value: Sendable>(
        _ scope: WorkflowCore.Node, _ body: @escaping @Sendable () -> Value
    ) async throws -> Value {
        try await operation { resume in
            let isOpen = !self.run.isClosed && self.run.history.isOpen(scope)
            resume(isOpen ? .success(body()) : .failure(RunClosed()))
        }
    }

    // MARK: The limit on children

    /// How many children are asked for their status at once.
    private static let probesMax = 32
    private static let tooManyChildren = "the run has more than \(RunCore.childrenMax) child runs"

    /// At the limit, forgets children whose runs have ended. Stalls the run if all of them are still running.
    @concurrent private func makeRoom(in scope: WorkflowCore.Node) async throws {
        var candidates: [String] = try await inOpenRun(scope) {
            self.run.record.startingChildren + self.run.record.children
        }
        var hasFreed = false
        while !candidates.isEmpty {
            // The newest first: children that have outlived earlier probes probably still run.
            let batch = Array(candidates.suffix(Self.probesMax))
            candidates.removeLast(batch.count)
            let ended: [String] = try await operation { self.findEnded(batch, $0) }
            try await inOpenRun(scope) { for child in ended { self.run.forget(child: child) } }
            hasFreed = hasFreed || !ended.isEmpty
            if hasFreed, ended.count < batch.count / 2 { break }
        }
        guard !hasFreed else { return }
        try await inOpenRun(scope) { self.stall(Self.tooManyChildren) }
        throw RunClosed()
    }

    private func findEnded(
        _ children: [String], _ resume: @escaping @Sendable (Result<[String], any Error>) -> Void
    ) {
        let probe = ChildProbe(count: children.count) { [executor = shard.executor] ended in
            executor.perform { resume(.success(ended)) }
        }
        for child in children {
            guard let target = ActorAddress(path: child) else {
                probe.note(child, hasEnded: true)
                continue
            }
            let wasCreated = run.record.children.contains(child)
            shard.ask(ActorRequest(target: target, operation: .describe, timeLeftMillis: 30_000)) { result in
                probe.note(child, result, wasCreated: wasCreated)
            }
        }
    }
}
