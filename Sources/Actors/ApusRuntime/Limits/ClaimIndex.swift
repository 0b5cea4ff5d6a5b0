import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// Finds the claims of an actor by any of their keys. An indexed claim reports its own changes.
final class ClaimIndex {
    enum Key: Hashable {
        case any
        /// The step or wait that uses the claim, or nil for the claims that the replay has not reached.
        case ticket(RunCore.Ticket?)
        case step(String)
        /// The number of the current request, or of a held slot.
        case request(UInt64)
        case place([UInt8])
        case remote
        case secret(String)
        case leased
        case idempotencyKey(String)

        func matches(_ claim: StepClaim) -> Bool {
            switch self {
            case .any: true
            case .ticket(let ticket): claim.ticket == ticket
            case .step(let step): claim.record.step == step
            case .request(let number):
                claim.record.number == number || claim.record.heldSlots.contains { $0.number == number }
            case .place(let place): claim.place == place
            case .remote: claim.isRemote
            case .secret(let secret): claim.record.job?.secret == secret
            case .leased: claim.isLeased
            case .idempotencyKey(let key): claim.isLeased && claim.record.job?.idempotencyKey == key
            }
        }

        /// Returns all keys that match a claim.
        fileprivate static func all(of claim: StepClaim) -> [Key] {
            var keys: [Key] = [
                .any, .ticket(claim.ticket), .step(claim.record.step), .request(claim.record.number),
            ]
            for slot in claim.record.heldSlots { keys.append(.request(slot.number)) }
            if let place = claim.place { keys.append(.place(place)) }
            guard let job = claim.record.job else { return keys }
            keys += [.remote, .secret(job.secret)]
            if claim.isLeased { keys += [.leased, .idempotencyKey(job.idempotencyKey)] }
            return keys
        }
    }

    /// The claims and their indexed keys, by sequence number.
    private var entries: [UInt64: (claim: StepClaim, keys: [Key])] = [:]
    private var sequences: [Key: SortedSet<UInt64>] = [:]

    var isEmpty: Bool { entries.isEmpty }

    func all(_ key: Key) -> [StepClaim] { sequences[key]?.compactMap { entries[$0]?.claim } ?? [] }

    func first(_ key: Key, where isWanted: (StepClaim) -> Bool) -> StepClaim? {
        for sequence in sequences[key] ?? SortedSet() {
            if let claim = entries[sequence]?.claim, isWanted(claim) { return claim }
        }
        return nil
    }

    /// Adds a claim, or indexes its changes.
    func update(_ claim: StepClaim) {
        claim.index = self
        let keys = Key.all(of: claim)
        let oldKeys = entries.updateValue((claim, keys), forKey: claim.sequence)?.keys ?? []
        guard keys != oldKeys else { return }
        for key in oldKeys where !key.matches(claim) { remove(claim.sequence, from: key) }
        for key in keys where !oldKeys.contains(key) {
            sequences[key, default: SortedSet()].insert(claim.sequence)
        }
    }

    func remove(_ claim: StepClaim) {
        claim.index = nil
        for key in entries.removeValue(forKey: claim.sequence)?.keys ?? [] {
            remove(claim.sequence, from: key)
        }
    }

    private func remove(_ sequence: UInt64, from key: Key) {
        sequences[key]?.remove(sequence)
        if sequences[key]?.isEmpty == true { sequences[key] = nil }
    }
}
