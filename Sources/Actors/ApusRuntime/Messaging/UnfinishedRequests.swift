import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage

/// The stored calls and the firings that the host repeats until they end. Their keys outlast the retention
/// period, because an outage, a hold or a parked actor can delay them indefinitely (A213).
final class UnfinishedRequests {
    private let partition: OwnedPartition
    private let schedules: () throws -> ScheduleTable
    /// Nil if the schedules cannot be read.
    private lazy var firingNumbers: Set<UInt64>? = (try? schedules()).map { table in
        Set(table.firings.filter { $0.outcome == .running }.map(\.number))
    }

    init(of actor: LiveActor) {
        partition = actor.partition
        schedules = { actor.parts.schedules.table }
    }

    /// Describes an actor that is not in memory.
    init(ofStored actor: ActorID, in partition: OwnedPartition) {
        self.partition = partition
        schedules = { try partition.shard.store.schedules(of: actor, in: partition.id) }
    }

    /// Returns true after a failed read, so that nothing is deleted.
    func contains(_ identity: RequestIdentityID) -> Bool {
        if let (source, number) = identity.numbers(after: RequestIdentityID.callKeyPrefix) {
            return isStored(call: number, from: PartitionID(rawValue: UInt32(clamping: source)))
        }
        guard let (_, number) = identity.numbers(after: RequestIdentityID.firingKeyPrefix) else {
            return false
        }
        return firingNumbers?.contains(number) ?? true
    }

    private func isStored(call number: UInt64, from source: PartitionID) -> Bool {
        let place = InboxPosition(partition: partition, source: source, flow: .request, number: number)
        do {
            return try partition.shard.store.item(place.id, of: .partition, in: partition.id, space: .call)
                != nil
        } catch {
            return true
        }
    }
}

extension RequestIdentityID {
    /// Returns the two numbers that follow the prefix in one of the host's own keys.
    func numbers(after prefix: String) -> (UInt64, UInt64)? {
        guard case .key(let key) = self, key.hasPrefix(prefix) else { return nil }
        let numbers: [UInt64] = key.dropFirst(prefix.count).split(separator: " ").compactMap { UInt64($0) }
        return numbers.count == 2 ? (numbers[0], numbers[1]) : nil
    }
}

extension LiveActor {
    func isUnfinished(_ request: RequestIdentityID) -> Bool { UnfinishedRequests(of: self).contains(request) }

    func storedCalls(awaiting message: UInt64) -> [RequestIdentityID] {
        slot.queue.senders(of: message).compactMap(\.request.request.hostKey)
    }
}
