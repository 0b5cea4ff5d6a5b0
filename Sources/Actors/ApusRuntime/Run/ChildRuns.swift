import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Starts child runs, and cancels those started with `endsWithParent` when the parent run ends.
struct ChildRuns {
    /// The recorded state of the call that starts a child.
    private enum Progress { case new, sent, answered }
    private typealias Start = (call: OutgoingCall, progress: Progress)

    let run: RunContext

    /// Starts a child run, and waits until it exists. At the limit on children, first removes ended ones.
    @concurrent func start(
        _ name: String, in scope: WorkflowCore.Node, _ start: OutgoingCall, endsWithParent: Bool
    ) async throws {
        let child = start.target.description
        let (call, progress) = try await prepareWhenRoomExists(start, name, in: scope, endsWithParent)
        let isOwn: Bool
        do {
            // The child responds whether this run has started it.
            let response = try await RunCalls(run: run).call(name, in: scope, call, within: nil)
            isOwn = response == Array("true".utf8)
        } catch let error as ActorError {
            try await performIfOpen(scope) { run.state.core.stopExpecting(child: child) }
            throw error
        }
        guard endsWithParent else { return }
        // Add the child to the run record. This needs no immediate write, because after a crash the child is
        // found by replay or in `startingChildren`.
        try await performIfOpen(scope) {
            // The actor already existed and is not this run's child, so stop tracking it.
            guard isOwn else {
                run.state.core.stopExpecting(child: child)
                return
            }
            // At the child limit, stall the run only for a new child. A replay also reaches children that
            // have already ended and been pruned.
            let isLinked = progress == .answered && run.host.formatVersion >= .v3
            let isAdopted = run.state.core.adopt(child: child, isKnownLinked: isLinked)
            if !isAdopted, progress == .new {
                run.stall(Self.tooManyChildren)
            }
        }
    }

    /// Builds the call that starts a child, and removes ended children until the run has room for it.
    @concurrent private func prepareWhenRoomExists(
        _ start: OutgoingCall, _ name: String, in scope: WorkflowCore.Node, _ endsWithParent: Bool
    ) async throws -> Start {
        while true {
            let prepared = try await performIfOpen(scope) { prepare(start, name, in: scope, endsWithParent) }
            if let prepared { return prepared }
            try await pruneEndedChildren(in: scope)
        }
    }

    /// Builds the call that starts a child, and registers a new child that ends with its parent. Returns nil
    /// if the run has reached its limit on children.
    private func prepare(
        _ start: OutgoingCall, _ name: String, in scope: WorkflowCore.Node, _ endsWithParent: Bool
    ) -> Start? {
        if let node = run.state.core.history.node(named: name, in: scope) {
            guard case .call(_, _, .answered)? = run.state.core.history.recordedOperation(at: node) else {
                return (start, .sent)
            }
            return (start, .answered)
        }
        // The replay stops at this call, so it must not register a child.
        if run.state.core.history.isReplayOnly(scope) { return (start, .sent) }
        guard !endsWithParent || run.state.core.hasRoom(for: start.target.description) else { return nil }
        // Older formats cannot link a child to its parent, and use a plain call.
        guard run.host.formatVersion >= .v3 else { return (start, .new) }
        if endsWithParent { run.state.core.expect(child: start.target.description) }
        var call = start
        call.action = ChildCall.action
        call.input = ChildCall(.start(input: start.input), from: link(name, in: scope)).encoded()
        return (call, .new)
    }

    /// Returns the operations that cancel the children that were started with `endsWithParent`.
    func cancelAll() -> [TurnOperation] {
        let children = run.state.core.takeChildren()
        if children.unlinked.isEmpty, children.linked.isEmpty { return [] }
        let steering = Steering(.cancel(rollback: true), by: run.host.address.description)
        var operations: [TurnOperation] = []
        func post(_ content: ActorMessage.Content, to children: [String]) {
            for child in children {
                guard let target = ActorAddress(path: child) else { continue }
                let message = run.host.message(content, to: target, in: run.traces.trace(at: .root))
                operations.append(run.host.post(message).operation)
            }
        }
        post(.call(action: steering.action, input: steering.document.bytes), to: children.unlinked)
        // A linked child checks only that the cancellation comes from its own parent, so the link needs no
        // operation name.
        let cancellation = ChildCall(.cancel, from: link("", in: .root))
        post(.call(action: ChildCall.action, input: cancellation.encoded()), to: children.linked)
        return operations
    }

    /// Identifies the operation `name` of this run to a child.
    private func link(_ name: String, in scope: WorkflowCore.Node) -> ParentLink {
        // Omit the restarts, so that a child still recognizes its parent after one.
        var actor = RunLineage()
        actor.origin = run.state.core.record.lineage.origin
        return ParentLink(
            actor: run.host.runName(actor),
            run: run.executionName(in: scope),
            path: run.state.core.history.path(of: name, in: scope))
    }

    /// Runs `body` on the shard. Throws `RunClosed` if `scope` is closed.
    @concurrent private func performIfOpen<Value: Sendable>(
        _ scope: WorkflowCore.Node, _ body: @escaping @Sendable () -> Value
    ) async throws -> Value {
        try await run.performImmediately {
            try run.requireOpen(scope)
            return body()
        }
    }

    // MARK: The limit on children

    /// How many children are asked for their status at once.
    private static let probesMax = 32
    private static let probeTimeoutMillis: UInt64 = 30_000
    private static let tooManyChildren = "the run has more than \(RunCore.childrenMax) child runs"

    /// Makes room under the child limit by removing children whose runs have ended. Stalls the run if all
    /// children are still running.
    @concurrent private func pruneEndedChildren(in scope: WorkflowCore.Node) async throws {
        var candidates: [String] = try await performIfOpen(scope) {
            run.state.core.record.startingChildren + run.state.core.record.children
        }
        var hasFreed = false
        while !candidates.isEmpty {
            // Probe the newest children first. Those that outlived earlier probes are probably still running.
            let batch = Array(candidates.suffix(Self.probesMax))
            candidates.removeLast(batch.count)
            let ended: [String] = try await run.performOperation { findEnded(batch, $0) }
            try await performIfOpen(scope) { for child in ended { run.state.core.remove(child: child) } }
            hasFreed = hasFreed || !ended.isEmpty
            // Stop once there is room, unless probing still finds mostly ended children.
            if hasFreed, ended.count < batch.count / 2 { break }
        }
        if !hasFreed { throw try await performIfOpen(scope) { run.stall(Self.tooManyChildren) } }
    }

    /// Asks each child for its status, and resumes `call` with those that have ended.
    private func findEnded(_ children: [String], _ call: OpenOperation<[String]>) {
        let probe = ChildProbe(count: children.count) { [executor = run.host.executor] ended in
            executor.perform { call.resume(.success(ended)) }
        }
        for child in children {
            guard let target = ActorAddress(path: child) else {
                // No actor can have an invalid address, so free its place.
                probe.record(child, hasEnded: true)
                continue
            }
            let wasCreated = run.state.core.record.children.contains(child)
            let request = ActorRequest(
                target: target, operation: .describe, timeLeftMillis: Self.probeTimeoutMillis)
            run.host.sendRequest(request) { probe.record(child, $0, wasCreated: wasCreated) }
        }
    }
}
