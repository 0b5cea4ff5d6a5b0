import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

extension LiveActor: RunHost {
    var run: ActorRun { ActorRun(runState, in: self) }
    var executor: ShardExecutor { shard.executor }
    var queues: QueuePart { parts.queues }
    var claims: StepClaims? { partition.claims }
    var jobs: [JobRecord] { partition.claims[id].all(.remote).compactMap(\.record.job) }
    var traces: TracePart { parts.traces }
    var blobs: BlobPart { parts.blobs }
    var isAwake: Bool { lifecycle.isActive }
    var isInTurn: Bool { turnSite != nil }
    var defersSteps: Bool { partition.defersSteps || shard.gracefulStop.defersSteps }
    var durability: (wake: WakeTime, isCommitted: Bool) {
        (commit.wake, partition.committedPosition >= lastPosition)
    }

    var isCodeUnchanged: Bool { partition.isCodeUnchanged(of: id, run.record) }

    var mayHaveSubAgents: Bool { shard.hasSubAgentKind && !parts.database.connection.isEmpty }

    var hasAbandonedCode: Bool { shard.liveActors.nonHibernatingKinds.contains(address.kind.name) }

    var pausedSince: Timestamp? {
        let kinds = shard.settings.pausedKinds
        let isPaused = kinds.contains(address.kind.name) || kinds.contains("*")
        return isPaused && shard.settings.replayCheck == nil ? shard.time.startedAt : nil
    }

    func runName(_ lineage: RunLineage) -> [UInt8] {
        Self.runName(shard.store.identity, address, id, lineage)
    }
    func storedHistory() throws -> [HistoryEntry] {
        let items = StoredItems(store: shard.store, actor: id, partition: partition.id)
        let lineage: RunLineage = run.record.lineage
        if parts.exceedsMemory { return try StoredHistory(in: items, lineage).entries }
        let read = { try StoredHistory(in: items, lineage, valueBytesMax: .max).entries }
        // The activation has not counted the history of an ended run.
        guard run.status.hasEnded, let budget = shard.settings.loadBudget else { return try read() }
        let size: LoadSize = try LoadSize(historyIn: items, lineage)
        guard budget.canEverAdmit(size) else { throw ActorError.exceedsMemory }
        guard budget.beginLoad(of: size) else { throw ActorError.overloaded }
        defer { budget.endLoad(of: size) }
        return try read()
    }
    func random() -> Double { Double.random(in: 0..<1, using: &shard.generator) }
    func perform(_ use: BlobRequest, at address: ActorAddress?, _ done: @escaping BlobService.Reply) {
        BlobService.perform(use, at: address, for: self, done)
    }
    var execution: any ExecutionControl { run.execution }
    func settleRun() { run.settle() }
    func report(_ event: RunEvent) { RunEventHandler(actor: self).handle(event) }

    func post(_ message: ActorMessage) -> (message: SentMessage, operation: TurnOperation) {
        let (destination, number, operation) = partition.outbox.post(message)
        return (
            SentMessage(target: "\(message.target)", partition: destination.rawValue, number: number),
            operation
        )
    }

    func sendRequest(
        _ request: ActorRequest, _ done: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) {
        shard.sendRequest(request, done)
    }
}

extension OwnedPartition {
    /// Whether the current code is known to have recorded an actor's whole history.
    func isCodeUnchanged(of actor: ActorID, _ run: RunRecord) -> Bool {
        if shard.settings.isFirstProgram { return true }
        // The history came from this code if the actor was created in this epoch (its ID is the position of
        // its first record) and no management command may have replaced the history.
        return shard.settings.replayCheck == nil && actor.rawValue > startPosition.rawValue
            && run.recentCommands.isEmpty
    }
}
