import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Calls from other actors that cannot finish in one turn: calls to asynchronous actions, to runs and to
/// parked actors (W60, A11). Calls and messages that the deployed code cannot handle are stored in the same
/// way.
///
/// A call is stored with the partition until it has a response, so it does not block its stream. A new owner
/// retries the call as a client would (A13).
final class StoredCalls {
    private static let retryMicros: UInt64 = 1_000_000

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// For each parked actor, the number of suspended calls and the log position up to which the state store
    /// must be applied before they can be reloaded.
    private var suspendedCalls: [ActorAddress: (count: Int, position: LogPosition)] = [:]
    /// The actors whose stored calls could not be read and are reread when the timer fires. A nil element
    /// means all actors.
    private var targetsToReload: Set<ActorAddress?> = []
    /// The IDs of the calls and messages that wait for a deployment that can handle them.
    private var undeliverableIDs: Set<[UInt8]> = []
    /// Calls that failed with a temporary error, and are retried when the timer fires.
    private var retries: [(message: ActorMessage, source: PartitionID, number: UInt64)] = []
    /// The number of stored messages that are scheduled for redelivery but have not been processed yet.
    private var postedMessageCount: Int = 0

    private(set) lazy var resends: UnfinishedResends = UnfinishedResends(partition)

    private(set) lazy var childRollbacks: ChildRollbacks = ChildRollbacks(partition)

    init(_ partition: OwnedPartition) { (self.partition, shard) = (partition, partition.shard) }

    /// Whether stored messages are being redelivered. New messages must wait, so that they do not overtake
    /// them.
    var isRepeatingMessages: Bool { postedMessageCount > 0 }

    func begin(_ message: ActorMessage, _ place: InboxPosition) {
        store(message, place)
        perform(message, place)
    }

    private func store(_ message: ActorMessage, _ place: InboxPosition) {
        partition.record([
            partition.inbox.markApplied(place), .ofPartition(.put(.call, id: place.id, message.encoded())),
        ])
    }

    /// Stores a call or a message that failed because the sender runs a different version of the program.
    /// - Returns: false if nothing was stored, and the sender must receive the error.
    func storeIfIncompatible(_ message: ActorMessage, _ place: InboxPosition, after error: ActorError) -> Bool
    {
        guard deferIfUndeclared(message, place, because: incompatibility(of: message, after: error))
        else { return false }
        store(message, place)
        return true
    }

    /// Suspends a call to a parked actor, whose user code is disabled. `resume` retries the call.
    /// - Returns: `false` if the request is not a stored call, or if `waitersMax` calls are already suspended
    ///   for the actor.
    func suspend(_ request: ShardRequest) -> Bool {
        let address = request.request.target
        let count = suspendedCalls[address]?.count ?? 0
        guard request.isStoredCall, count < shard.settings.waitersMax else { return false }
        suspendedCalls[address] = (count + 1, partition.position)
        request.abandon()
        return true
    }

    func hasSuspended(to address: ActorAddress) -> Bool { suspendedCalls[address] != nil }

    /// Retries the stored calls to the actor at `address`. If `address` is nil, retries all stored calls.
    func resume(to address: ActorAddress? = nil) {
        guard !partition.hold.isActive else { return }
        let last =
            if let address {
                suspendedCalls.removeValue(forKey: address)?.position
            } else {
                exchange(&suspendedCalls, with: [:]).values.map(\.position).max()
            }
        partition.whenApplied(last ?? .zero) { [unowned self] in repeatStoredCalls(to: address) }
    }

    private func repeatStoredCalls(to address: ActorAddress?) {
        // Remove reloaded calls from `retries`, so that they do not run twice. Keep the other retries, which
        // may not be in the state store yet.
        var repeated: Set<[UInt8]> = []
        defer { retries.removeAll { repeated.contains(inboxPosition(from: $0.source, $0.number).id) } }
        do {
            for item in try shard.store.items(of: .partition, in: partition.id, space: .call) {
                let message = try ActorMessage.decode(item.body)
                guard address ?? message.target == message.target else { continue }
                let place = try InboxPosition(id: item.id, in: partition)
                repeated.insert(item.id)
                // No later message, response or withdrawal may overtake the call.
                postedMessageCount += 1
                // Run each call in a separate job, because user code may trap.
                shard.post {
                    place.partition.calls.postedMessageCount -= 1
                    place.partition.calls.perform(message, place)
                }
            }
        } catch let error as StoreError where error.isTransient {
            targetsToReload.insert(address)
            partition.retryRead(of: ComponentTimer.storedCalls.id, after: error)
        } catch {
            shard.logger.error(
                "cannot read the pending action calls of partition \(partition.id.rawValue): \(error)")
        }
    }

    func retryLater(_ message: ActorMessage, _ place: InboxPosition) {
        if retries.isEmpty {
            partition.timers.schedule(
                ComponentTimer.storedCalls.id, at: shard.reading.wall.rawValue + Self.retryMicros)
        }
        retries.append((message, place.source, place.number))
    }

    func timerFired() {
        for address in exchange(&targetsToReload, with: []) { repeatStoredCalls(to: address) }
        for (message, source, number) in exchange(&retries, with: []) {
            let place = inboxPosition(from: source, number)
            shard.post { place.partition.calls.perform(message, place) }
        }
    }

    private func inboxPosition(from source: PartitionID, _ number: UInt64) -> InboxPosition {
        InboxPosition(partition: partition, source: source, flow: .request, number: number)
    }

    /// Executes a call, unless it must wait for room in the shard's backlog.
    private func perform(_ message: ActorMessage, _ place: InboxPosition) {
        guard !partition.hasEnded else { return }
        let (capacity, child) = (shard.liveActors.capacity, message.target)
        if capacity.deferredStarts.contains(child) {
            capacity.deferredStarts.add(message, at: place)
            // A call that does not start the run, such as a cancellation, must not wait. Execute all deferred
            // calls to this child now, in order.
            if !message.startsRun { capacity.deferredStarts.release(child, on: shard) }
        } else if capacity.deferredStarts.count > 0 || capacity.roomForChildren <= 0, message.startsRun,
            !exists(child)
        {
            capacity.deferredStarts.add(message, at: place)
        } else {
            execute(message, place)
        }
    }

    func exists(_ address: ActorAddress) -> Bool {
        partition.actors.occupant(of: address) != nil
            || (try? shard.store.actor(at: address, in: partition.id))?.isTombstone == false
    }

    /// Deletes a withdrawal together with its wait, if the target still has that wait.
    private func withdrawWait(_ call: UInt64, _ message: ActorMessage, _ place: InboxPosition) {
        // The next epoch repeats both stored calls.
        guard partition.isServing, !shard.isStopping else { return }
        let wait = inboxPosition(from: place.source, call)
        let queue = partition.actors.slot(at: message.target)?.queue
        let wasWaiting = queue?.withdrawWait(wait.identity, of: message.sender) ?? false
        let ended = wasWaiting ? [wait, place] : [place]
        partition.record(ended.map { .ofPartition(.delete(.call, id: $0.id)) })
        partition.actors.dropSlotIfUnused(at: message.target)
    }

    func execute(_ message: ActorMessage, _ place: InboxPosition) {
        if case .withdrawWait(let call) = message.content {
            withdrawWait(call, message, place)
            return
        }
        if let resend = Resend(message) {
            do {
                try resends.resumeResend(of: resend.sender)
            } catch {
                retryLater(message, place)
            }
            return
        }
        let child: ChildCall? = message.childCall
        var operation: ActorRequest.Operation
        do {
            guard let chosen = try self.operation(for: message) else {
                return end(message, place, .success(Self.childStartedReply))
            }
            operation = chosen
        } catch {
            shard.logger.error("cannot read \(message.target): \(error)")
            return end(message, place, .failure(.hostFailure(error)))
        }
        if let kind = shard.kinds[message.target.kind.name] {
            let missing = PendingWork(message)?.missingDeclaration(in: kind)?.reason
            if deferIfUndeclared(message, place, because: missing) { return }
            operation = kind.storedNames.resolve(operation)
        }
        var request = ActorRequest(
            target: message.target, operation: operation,
            identity: place.identity)
        request.actorTrace = message.trace
        let isSteered = child != nil && operation.isManagementCommand
        let limit: UInt64? = if case .awaitRun(let timeout) = message.content { timeout } else { nil }
        // Token 0 is never issued to a client, so no client can abandon this request.
        let work = ShardRequest(
            token: RequestToken(rawValue: 0), request: request, partition: partition.id,
            deadline: limit.map { ShardRequest.deadline(in: $0, from: shard.reading.monotonic) },
            isStoredCall: true
        ) { result in
            let result = isSteered ? result.map { _ in Self.childStartedReply } : result
            place.partition.shard.executor.perform {
                place.partition.calls.requestEnded(message, place, result, child: child)
            }
        }
        work.startsReversibleChild = child?.request.leavesWorkReversible == true
        work.childEnding = child.flatMap { ChildEnding($0.request) }
        (work.parent, work.sender) = (child?.parent, message.sender)
        work.workID = message.workID(at: place)
        work.isOneWay = message.isOneWay || message.isSend
        shard.handle(work)
        if case .getOrCreate = operation {
            shard.liveActors.capacity.deferredStarts.trackCreation(in: partition)
        }
    }

    /// Ends a call, unless its request has only begun the rollback of a child run.
    private func requestEnded(
        _ message: ActorMessage, _ place: InboxPosition, _ result: Result<ActorReply, ActorError>,
        child: ChildCall?
    ) {
        guard let child, let ending = ChildEnding(child.request), ending != .close, case .success = result
        else {
            end(message, place, result)
            return
        }
        childRollbacks.wait(for: ending, of: message.target, by: child.parent, as: place.id) {
            [unowned self] in
            end(message, place, $0)
        }
    }

    /// Describes the incompatibility if an unknown kind or a type mismatch caused the error, so that a
    /// deployment could fix it. Returns nil for any other error.
    private func incompatibility(of message: ActorMessage, after error: ActorError) -> String? {
        let name = message.target.kind.name
        guard let kind = shard.kinds[name] else {
            return message.hasUnregisteredTarget ? nil : ReplayChecker.missingKind(name).reason
        }
        guard error.isTypeMismatch else { return nil }
        // Decode the input again to tell an incompatible input from an error that the action threw. No trap
        // handling is needed, because this decoder has just run without trapping.
        return PendingWork(message)?.problem(in: kind)
    }

    /// Leaves a call or message that the deployed code cannot handle in storage, so that the partition's next
    /// owner retries it. `reason` describes the incompatibility.
    /// - Returns: `false` if `reason` is nil, or if too many calls are already deferred.
    private func deferIfUndeclared(
        _ message: ActorMessage, _ place: InboxPosition, because reason: String?
    ) -> Bool {
        guard let reason,
            undeliverableIDs.count < shard.settings.waitersMax || undeliverableIDs.contains(place.id)
        else { return false }
        if undeliverableIDs.insert(place.id).inserted {
            let noun = message.isSend ? "message" : "call"
            shard.logger.error("a \(noun) from \(message.sender) to \(message.target) is waiting: \(reason)")
        }
        return true
    }

    private static let childStartedReply = ActorReply.output(Payload("true"))

    /// Returns the operation that executes a stored call. Returns nil if the call starts a child run that an
    /// earlier delivery of the same call has already started.
    private func operation(for message: ActorMessage) throws -> ActorRequest.Operation? {
        guard let call = message.childCall else {
            guard let operation = message.operation else { throw ActorError.internalError }
            return operation
        }
        let sender = message.sender.description
        guard let bytes = call.request.input else {
            return .steer(Steering(.cancel(rollback: true), by: sender))
        }
        let input = Payload(bytes) == .null ? nil : Payload(bytes)
        guard let run = try runRecord(of: message.target), let parent = run.parent else {
            return .getOrCreate(input: input)
        }
        if parent == call.parent { return nil }
        var restarts: Bool = call.parent.repeats(parent)
        var options: Steering.Options = []
        if case .startReversible(_, let abandons) = call.request {
            let isReversedChild: Bool = parent.actorHash == call.parent.actorHash && run.isRolledBack
            if isReversedChild, run.status != .destroyed { restarts = true }
            if abandons { options = .abandon }
        }
        guard restarts else { return .getOrCreate(input: input) }
        return .steer(Steering(.restart(input: input), options: options, by: sender))
    }

    func runRecord(of address: ActorAddress) throws -> RunRecord? {
        try partition.actors.occupant(of: address)?.run.record
            ?? shard.store.actor(at: address, in: partition.id)?.runRecord()
    }

    /// Adds the facts that `queues resend` needs to the error of a one-way call to an asynchronous action.
    /// Without them, the call counts as having made a change.
    private func completing(
        _ failure: ActorError, of message: ActorMessage, at place: InboxPosition
    ) -> ActorError {
        guard message.isOneWay, case .call(let action, _) = message.content,
            shard.store.formatVersion.supports(.repeatedActionKeys),
            RepeatedActions(kinds: shard.kinds).mayBeAsynchronous(action, of: message.target)
        else { return failure }
        var error: ActorError = failure
        error.workID = message.workID(at: place)
        if error.leavesChangesUnknown { error.followsChange = false }
        return error
    }

    private func end(
        _ message: ActorMessage, _ place: InboxPosition, _ result: Result<ActorReply, ActorError>
    ) {
        // If the partition is not serving, leave the call stored. It is retried when serving resumes on any
        // node.
        guard partition.isServing, !shard.isStopping else { return }
        if case .failure(let error) = result, let version = error.awaitedVersion {
            return shard.upgradeWaitlist.add(until: version) {
                if place.partition.isServing { place.partition.calls.perform(message, place) }
            }
        }
        if case .failure(let error) = result,
            deferIfUndeclared(message, place, because: incompatibility(of: message, after: error))
        {
            return
        }
        if case .failure(let error) = result,
            error.isRetriedForStoredCalls || message.awaitsTransfer(after: error)
                || message.isSend && error.is(.queueFull)
        {
            retryLater(message, place)
            return
        }
        if case .cancelRun = message.content, case .failure(let error) = result {
            // Log the error, because the parent run may have ended and would never see it.
            shard.logger.warning(
                """
                cancel of \(message.target), requested by \(message.sender), was rejected: \
                \(error.message)
                """)
        }
        var result = result
        if message.destroysTarget, case .failure(let error) = result, error.is(.actorNotFound) {
            result = .success(.destroyed)
        }
        result = result.mapError { completing($0, of: message, at: place) }
        if message.isOneWay, case .success = result { result = .success(.output(.null)) }
        if case .success(.completed(let reply)) = result { result = .success(.output(reply)) }
        if case .success(.created(let isNew, _)) = result {
            result = .success(.output(Payload(isNew ? "true" : "false")))
        }
        if case .success(.output(let output)) = result, output.bytes.count > ActorMessage.payloadBytesMax {
            result = .failure(.tooLarge("the action's output", limit: ActorMessage.payloadBytesMax))
        }
        partition.record(
            [.ofPartition(.delete(.call, id: place.id))]
                + partition.outbox.postResponse(message, at: place, result)
        )
    }
}

extension ActorError {
    var isRetriedForStoredCalls: Bool { isMoveOrReload || self == .overloaded || self == .storeUnavailable }
}

extension ActorRequest.Operation {
    fileprivate var isManagementCommand: Bool { if case .steer = self { true } else { false } }
}

extension ActorMessage {
    /// The bytes from which the idempotency key of the called action is derived.
    func workID(at place: InboxPosition) -> [UInt8]? {
        repeatedWorkID ?? workHash.map { TurnOperation.itemID($0) + (isOneWay ? place.id : []) }
    }

    var isSend: Bool { if case .send = content { true } else { false } }

    fileprivate var startsRun: Bool {
        switch content {
        case .create, .startChild: true
        default: false
        }
    }

    fileprivate var childCall: ChildCall? {
        switch content {
        case .startChild(let call), .endChild(let call): call
        default: nil
        }
    }
}

extension InboxPosition {
    fileprivate var identity: RequestIdentity {
        .key("\(RequestIdentityID.callKeyPrefix)\(source.rawValue) \(number)")
    }

    /// Identifies a call in storage.
    var id: [UInt8] { Self.id(ofCall: number, from: UInt64(source.rawValue)) }

    static func id(ofCall number: UInt64, from source: UInt64) -> [UInt8] {
        TurnOperation.itemID(source) + TurnOperation.itemID(number)
    }

    fileprivate init(id: [UInt8], in partition: OwnedPartition) throws(WireError) {
        guard id.count == 16 else { throw .invalid("a call ID must be 16 bytes, not \(id.count)") }
        guard let source = UInt32(exactly: try TurnOperation.itemNumber(Array(id[..<8]))) else {
            throw .invalid("a call has an invalid partition")
        }
        self.init(
            partition: partition, source: PartitionID(rawValue: source), flow: .request,
            number: try TurnOperation.itemNumber(Array(id[8...])))
    }
}
