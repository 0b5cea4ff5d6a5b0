import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import Logging

/// A resend of undelivered messages that needs several records. It is stored as a call from the sender to
/// itself, so the partition's next owner continues it.
struct Resend: Sendable {
    let address: ActorAddress
    let sender: ActorID
    /// The number after the last message that the resend covers.
    let endNumber: UInt64
    /// Whether calls that failed after a change are sent too. It is not stored, so the partition's next owner
    /// leaves them undelivered.
    var repeatsChanges: Bool = false

    var message: ActorMessage {
        ActorMessage(
            sender: address, target: address, actorID: sender, content: .finishResend(endNumber: endNumber))
    }
}

extension Resend {
    init?(_ message: ActorMessage) {
        guard case .finishResend(let endNumber) = message.content else { return nil }
        self.init(address: message.target, sender: message.actorID, endNumber: endNumber)
    }
}

/// Finishes a partition's resends, even if their commands time out or their node fails (W201).
///
/// A message that fails again returns at the end of its sender's list. A resend that stopped halfway would
/// therefore leave older messages behind newer ones.
final class UnfinishedResends {
    /// The source in the IDs of the stored calls. No partition has this number.
    private static let source: PartitionID = PartitionID(rawValue: .max)

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// The commands that await each running resend. An entry remains until the state store is up to date.
    private var commands: [ActorID: [ShardRequest]] = [:]

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    private func place(of sender: ActorID) -> InboxPosition {
        InboxPosition(partition: partition, source: Self.source, flow: .request, number: sender.rawValue)
    }

    /// Returns the operations that store a resend, for the record of its first batch.
    func insertion(of resend: Resend) -> [TurnOperation] {
        [.ofPartition(.put(.call, id: place(of: resend.sender).id, resend.message.encoded()))]
    }

    func deletion(of resend: Resend) -> TurnOperation {
        .ofPartition(.delete(.call, id: place(of: resend.sender).id))
    }

    /// Repeats a command when the sender's resend has ended.
    func add(_ command: ShardRequest, awaiting sender: ActorID) {
        commands[sender, default: []].append(command)
    }

    /// Ensures that a sender's stored resend is running, and returns whether it has one.
    @discardableResult
    func resumeResend(of sender: ActorID) throws -> Bool {
        guard commands[sender] == nil else { return true }
        let stored = try shard.store.item(
            place(of: sender).id, of: .partition, in: partition.id, space: .call)
        guard let stored, let resend = Resend(try ActorMessage.decode(stored)) else { return false }
        commands[sender] = []
        sendRemainder(of: resend)
        return true
    }

    /// Sends the remaining batches with a request that has no deadline and no client.
    func sendRemainder(of resend: Resend) {
        let request = ActorRequest(target: resend.address, operation: .steer(Steering(.resendUndelivered)))
        let place = place(of: resend.sender)
        // Token 0 is never issued to a client, so no client can abandon this request.
        let work = ShardRequest(
            token: RequestToken(rawValue: 0), request: request, partition: partition.id, deadline: nil
        ) { result in
            place.partition.shard.executor.perform { place.partition.calls.resends.end(resend, with: result) }
        }
        work.resendStage = .sending(resend)
        shard.post { if !place.partition.hasEnded { place.partition.shard.handle(work) } }
    }

    private func end(_ resend: Resend, with result: Result<ActorReply, ActorError>) {
        guard !partition.hasEnded else { return }
        var isOver = true
        if case .failure(let error) = result {
            isOver = partition.isServing && !shard.isStopping && !error.isRetriedForStoredCalls
            if isOver {
                shard.logger.warning("the resend of \(resend.address) has stopped: \(error.message)")
                partition.record([deletion(of: resend)])
            }
        }
        partition.whenCommittedAndApplied(partition.position) { [self, partition, isOver] in
            if !isOver { partition.calls.retryLater(resend.message, place(of: resend.sender)) }
            for command in commands.removeValue(forKey: resend.sender) ?? [] {
                switch result {
                case .success: shard.post { partition.dispatcher.retry(command) }
                case .failure(let error): command.reply(.failure(error))
                }
            }
        }
    }
}
