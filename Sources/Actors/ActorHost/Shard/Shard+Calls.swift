import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore
import WorkflowCore

/// Calls of asynchronous actions by other actors (W60, A11). Such an action takes its time, so the call is
/// kept with the partition until it is answered; what follows in its stream does not wait. Another owner
/// begins it again as if a client repeated it: turns that have committed are not done a second time (A13).
extension Shard {
    func begin(_ message: ActorMessage, _ place: MessagePlace) {
        let kept = TurnOperation.put(.call, id: place.id, message.encoded())
        record([note(place), .ofPartition(kept)], in: place.log)
        perform(message, place)
    }

    /// Begins again what an earlier owner, or an earlier life of the called actor, has not ended.
    func resumeCalls(of log: OwnedPartition, where isWanted: (ActorMessage) -> Bool = { _ in true }) {
        do {
            for item in try store.items(of: .partition, in: log.id, space: .call) {
                let message = try ActorMessage.decode(item.body)
                guard isWanted(message) else { continue }
                // Used on the shard only, like everything of a log.
                nonisolated(unsafe) let place = try MessagePlace(id: item.id, in: log)
                // Each by itself, as the called code may trap.
                executor.post { [self] in perform(message, place) }
            }
        } catch {
            logger.error("cannot read the pending action calls of partition \(log.id.rawValue): \(error)")
        }
    }

    private func perform(_ message: ActorMessage, _ place: MessagePlace) {
        guard case .call(let action, let input) = message.content else { return }
        let child = action == ChildCall.action ? try? ChildCall.decode(input) : nil
        var operation = ActorRequest.Operation(calling: action, input: Payload(input))
        if let child {
            guard let chosen = self.operation(for: child, message, in: place.log) else {
                return end(message, place, .success(Self.childStarted))
            }
            operation = chosen
        }
        let request = ActorRequest(
            target: message.target, operation: operation,
            identity: .key("\0call \(place.source.rawValue) \(place.number)"))
        // Who waits for a run may have said for how long.
        let isWait = action == ActorRequest.Operation.awaitRunAction
        let limit = isWait ? UInt64(String(decoding: input, as: UTF8.self)) : nil
        // Used on the shard's thread only, like everything of a log.
        nonisolated(unsafe) let place = place
        // No client has this token, so nobody abandons it.
        let work = ShardRequest(
            token: RequestToken(rawValue: 0), request: request, partition: place.log.id,
            deadline: limit.map { ShardRequest.deadline(in: $0, from: reading.monotonic) },
            isKeptCall: true
        ) { [self] result in
            let isSteered = child != nil && request.operation.isSteering
            executor.perform {
                self.end(message, place, isSteered ? result.map { _ in Self.childStarted } : result)
            }
        }
        work.parent = child?.parent
        handle(work)
    }

    private static let childStarted = ActorReply.output(Payload("true"))

    /// The operation that a parent's call stands for; nil if this call has started the child already.
    private func operation(
        for call: ChildCall, _ message: ActorMessage, in log: OwnedPartition
    ) -> ActorRequest.Operation? {
        let sender = message.sender.description
        guard case .start(let bytes) = call.request else {
            return .steer(Steering(.cancel(undoing: true), by: sender))
        }
        let input = Payload(bytes) == .null ? nil : Payload(bytes)
        // If the actor cannot be read, `getOrCreate` reports that.
        let run =
            live[message.target]?.run.record
            ?? (try? store.actor(at: message.target, in: log.id)?.runRecord())
        guard let parent = run?.parent else { return .getOrCreate(input: input) }
        if parent == call.parent { return nil }
        return call.parent.repeats(parent)
            ? .steer(Steering(.restart(input: input), by: sender)) : .getOrCreate(input: input)
    }

    private func end(
        _ message: ActorMessage, _ place: MessagePlace, _ result: Result<ActorReply, ActorError>
    ) {
        // Whoever serves the partition next begins it again, also if this one does.
        guard place.log.isServing, !isStopping else { return }
        if case .failure(let error) = result, let version = error.awaitedVersion {
            return upgradeWaitlist.add(until: version) { [self] in
                if place.log.isServing { perform(message, place) }
            }
        }
        if case .call(let action, let input) = message.content, case .failure(let error) = result,
            case .steer(let steering) = ActorRequest.Operation(calling: action, input: Payload(input))
        {
            // Where a parent has ended, nobody else hears of it.
            logger.warning(
                """
                \(steering.name) of \(message.target), requested by \(message.sender), was rejected: \
                \(error.message)
                """)
        }
        var result = result
        if case .success(.created(let isNew, _)) = result {
            result = .success(.output(Payload(isNew ? "true" : "false")))
        }
        if case .success(.output(let output)) = result, output.bytes.count > ActorMessage.payloadBytesMax {
            result = .failure(.tooLarge("the action's output", limit: ActorMessage.payloadBytesMax))
        }
        record(
            [
                .ofPartition(.delete(.call, id: place.id)),
                answer(message, at: place, result),
            ], in: place.log)
    }
}

extension ActorRequest.Operation {
    fileprivate var isSteering: Bool { if case .steer = self { true } else { false } }
}

extension MessagePlace {
    /// Names a kept call in storage.
    fileprivate var id: [UInt8] {
        TurnOperation.itemID(UInt64(source.rawValue)) + TurnOperation.itemID(number)
    }

    fileprivate init(id: [UInt8], in log: OwnedPartition) throws(WireError) {
        guard id.count == 16 else { throw .invalid("a call ID must be 16 bytes, not \(id.count)") }
        guard let source = UInt32(exactly: try TurnOperation.itemNumber(Array(id[..<8]))) else {
            throw .invalid("a call has an invalid partition")
        }
        self.init(
            log: log, source: PartitionID(rawValue: source), flow: .request,
            number: try TurnOperation.itemNumber(Array(id[8...])))
    }
}
