import ApusBase
import FaultyDisk

@testable import ApusClusterCore
@testable import ApusMesh

/// A violation of one of the store's guarantees.
struct GuaranteeViolation: Error, CustomStringConvertible {
    var description: String
}

/// Repeatedly crashes and reopens one voter's store on a seeded faulty disk. The recovered state must contain
/// exactly the acknowledged writes, plus at most the write that was in flight.
final class DiskHarness {
    let disk = FaultyDisk()
    let replica: ReplicaID
    var random: SplitMix64
    /// The last acknowledged state, or nil before the first successful open.
    var state: Raft.PersistentState?
    var attemptedState: Raft.PersistentState?
    let initialState: Raft.PersistentState
    private var store: ConsensusStore?
    private let directory: String
    private var limits = ConsensusStore.Limits()
    var ignoresSyncs = false

    var writeCount = 0
    var crashCount = 0
    var faultCount = 0
    var bitFlips = 0
    var detectedCorruptions = 0
    var trace: [String] = []

    init(seed: UInt64, replica: ReplicaID, founding: Raft.PersistentState) {
        random = SplitMix64(seed: seed)
        self.replica = replica
        self.initialState = founding
        directory = disk.root + "/control"
        limits.logBytesMax = [1, 30_000, 4 << 20][Int.random(in: 0..<3, using: &random)]
    }

    func makeViolation(_ sentence: String) -> GuaranteeViolation {
        GuaranteeViolation(description: sentence + "\n  " + trace.suffix(20).joined(separator: "\n  "))
    }

    func closeStore() { store = nil }

    func run(incarnations: Int) throws {
        for incarnation in 0..<incarnations {
            if ignoresSyncs { disk.setIgnoresSyncs(incarnation > 0) }
            try runIncarnation()
        }
        disk.setIgnoresSyncs(false)
        guard Bool.random(using: &random) else { return }
        try injectBitFlip()
    }

    private func runIncarnation() throws {
        let kind = Int.random(in: 0..<4, using: &random)
        let after = Int.random(in: 0..<40, using: &random)
        trace.append("life of kind \(kind), \(after)")
        if kind == 0 { disk.failAll(after: after) }
        if kind == 1 {
            let faults = FaultyDisk.Fault.allCases
            disk.fail(faults[Int.random(in: 0..<faults.count, using: &random)], after: after / 4)
        }
        if try open() {
            for _ in 0..<Int.random(in: 0..<12, using: &random) {
                guard try write() else { break }
            }
        }
        if kind == 1, disk.hasFailed { faultCount += 1 }
        store = nil
        crashCount += 1
        // Simulate a power loss, except for fault kind 3, in which only the process crashes.
        if kind != 3 { disk.crash(seed: random.next()) }
        disk.heal()
    }

    /// Opens the store and checks the recovered state. Returns false if an injected disk fault prevented
    /// opening.
    private func open() throws -> Bool {
        let found: Raft.PersistentState
        do throws(ConsensusStoreError) {
            (store, found) = try ConsensusStore.open(
                directory: directory, replica: replica, creating: state == nil ? initialState : nil,
                limits: limits)
        } catch {
            trace.append("cannot open: \(error)".replacing(disk.root, with: ""))
            guard disk.hasFailed else { throw makeViolation("a sound disk cannot be opened: \(error)") }
            if case .damaged = error { throw makeViolation("a disk that fails is taken for damaged") }
            return false
        }
        guard found == state ?? initialState || found == attemptedState else {
            throw makeViolation("what was reported as written is not there")
        }
        trace.append("found \(found.entries.count) entries, term \(found.hardState.term)")
        (state, attemptedState) = (found, nil)
        return true
    }

    private func write() throws -> Bool {
        guard let store, let state else { return false }
        var writes: [Raft.Write] = []
        var next = state
        for _ in 0..<Int.random(in: 1...3, using: &random) {
            let write = makeWrite(after: next)
            next.apply(write)
            writes.append(write)
        }
        attemptedState = next
        do throws(ConsensusStoreError) {
            try store.apply(writes)
        } catch {
            trace.append("stopped: \(error)".replacing(disk.root, with: ""))
            guard disk.hasFailed else { throw makeViolation("stopped on a sound disk: \(error)") }
            // Check that the store rejects further writes after an error (R14).
            if (try? store.apply(writes)) != nil { throw makeViolation("continues after an error") }
            return false
        }
        writeCount += 1
        self.state = next
        attemptedState = nil
        return true
    }

    private func makeWrite(after state: Raft.PersistentState) -> Raft.Write {
        var write = Raft.Write(number: 1)
        var hard = state.hardState
        if Bool.random(using: &random) { hard.term += 1 }
        write.hardState = hard
        let last = state.entries.last?.position ?? state.snapshot.position
        var next = last.index + 1
        if !state.entries.isEmpty, Int.random(in: 0..<4, using: &random) == 0 {
            let from = max(state.entries[0].index, state.snapshot.position.index + 1)
            if from <= last.index {
                next = UInt64.random(in: from...last.index, using: &random)
                write.removeFrom = next
            }
        } else if let middle = state.entries.randomElement(using: &random),
            middle.index > state.snapshot.position.index, Int.random(in: 0..<4, using: &random) == 0
        {
            write.snapshot = Raft.Snapshot(
                position: middle.position, configuration: state.snapshot.configuration,
                state: [UInt8](repeating: 7, count: Int.random(in: 0..<9_000, using: &random)))
            write.removeThrough = middle.index
        }
        for index in next..<next + UInt64.random(in: 1..<5, using: &random) {
            let bytes = [UInt8](
                repeating: UInt8(truncatingIfNeeded: index), count: [2, 700, 5_000][Int(index % 3)])
            write.entries.append(
                Raft.Entry(
                    position: Raft.Position(term: hard.term, index: index), payload: .command(bytes)))
        }
        return write
    }

    /// Flips a bit while the store is closed, and checks that the damage is detected or harmless.
    private func injectBitFlip() throws {
        guard try open() else { return }
        for _ in 0..<4 { _ = try write() }
        store = nil
        bitFlips += 1
        let files = ["control.db", "control.db-wal", "witness"]
        let file = files[Int.random(in: 0..<files.count, using: &random)]
        guard let place = disk.flipBit(directory + "/" + file, seed: random.next()) else { return }
        trace.append("byte \(place) of \(file) rots")
        let found: Raft.PersistentState
        do throws(ConsensusStoreError) {
            (store, found) = try ConsensusStore.open(directory: directory, replica: replica, limits: limits)
        } catch {
            detectedCorruptions += 1
            return
        }
        guard found == state else { throw makeViolation("a flipped bit changed what is read") }
    }
}
