import ApusBase
import DequeModule
import Foundation
import Testing

@testable import ApusStorage

@Suite struct StoreTests {
    @Test("A turn is durable, then committed, then readable")
    func turnIsDurableThenCommittedThenReadable() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        let listener = Listener()
        listener.start(store)
        var log = LogMaker(1)
        let home = address("Account", "eve", "1")
        let create = log.turn(
            nil, .create(home, time: 77), .set(.state, [1]), .set(.input, []), .wake(at: 5),
            .put(.message, id: [2], [20]), .put(.message, id: [1], [10]))
        store.append([create])
        listener.waitUntilDurable(create)
        #expect(try store.actor(at: home, in: PartitionID(1)) == nil)
        store.commit([create.mark])
        store.requestApply([PartitionID(1)])
        listener.waitUntilApplied(create)
        let actor = try #require(try store.actor(at: home, in: PartitionID(1)))
        #expect(
            actor
                == StoredActor(
                    id: ActorID(rawValue: 1), address: home, createdAt: 77, state: [1], run: nil, input: [],
                    wakeAt: 5))
        #expect(try store.actor(ActorID(rawValue: 1), in: PartitionID(1)) == actor)
        let items = try store.items(of: actor.id, in: PartitionID(1), space: .message)
        #expect(items == [StoredItem(id: [1], body: [10]), StoredItem(id: [2], body: [20])])
        #expect(try store.nextWake(in: PartitionID(1)) == 5)
        #expect(try store.dueActors(in: PartitionID(1), through: 4, limit: 9).isEmpty)
        #expect(try store.dueActors(in: PartitionID(1), through: 5, limit: 9).map(\.address) == [home])
        #expect(store.appliedPosition(of: PartitionID(1)) == LogPosition(rawValue: 1))
        #expect(store.backlogBytes == 0)
        try store.close()
    }

    @Test("A large state is read with its edits applied")
    func largeStateIsReadWithItsEditsApplied() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        let listener = Listener()
        listener.start(store)
        var log = LogMaker(1)
        let home = address("Account", "eve", "1")
        let first: [UInt8] = (0..<5000).map { UInt8(truncatingIfNeeded: $0 / 7) }
        var states = [first, first, first]
        states[1][2000] = 1
        states[2][4000] = 2
        let create = log.turn(nil, .create(home, time: 77), .set(.state, states[0]))
        let edits = try (0..<2).map { number in
            let edit = try #require(ValueEdit(from: states[number], to: states[number + 1]))
            return log.turn(1, .put(.stateEdit, id: TurnOperation.itemID(UInt64(number)), edit.bytes))
        }
        let records = [create] + edits
        store.append(records)
        listener.waitUntilDurable(records[2])
        store.commit([records[2].mark])
        store.requestApply([PartitionID(1)])
        listener.waitUntilApplied(records[2])
        let actor = try #require(try store.actor(at: home, in: PartitionID(1)))
        #expect(actor.state == states[2])
        #expect(actor.stateEdits.count == 2)
        let listed = try store.actors(in: PartitionID(1), kind: nil, limit: 9, after: nil)
        #expect(listed.first?.state == states[2])
        try store.close()
    }

    @Test("The wake time for the next start round-trips (W7)")
    func wakeTimeForNextStartRoundTrips() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(StoreConfiguration.test(scratch.subpath("data")))
        let listener = Listener()
        listener.start(store)
        var log = LogMaker(1)
        let home = address("Account", "eve", "1")
        let create = log.turn(nil, .create(home, time: 77), .wake(at: .max))
        store.append([create])
        listener.waitUntilDurable(create)
        store.commit([create.mark])
        store.requestApply([PartitionID(1)])
        listener.waitUntilApplied(create)
        #expect(try store.actor(at: home, in: PartitionID(1))?.wakeAt == .max)
        #expect(try store.nextWake(in: PartitionID(1)) == .max)
        let due = try store.dueActors(in: PartitionID(1), through: .max, limit: 9)
        #expect(due.map(\.wakeAt) == [.max])
        try store.close()
    }

    @Test("Reopening shows the log ends, the tables and the next incarnation (R15)")
    func reopeningShowsLogEndsTablesAndNextIncarnation() throws {
        let scratch = Scratch()
        var configuration = StoreConfiguration.test(scratch.subpath("data"))
        let first = try PartitionStore.open(configuration)
        #expect(first.identity.incarnation.rawValue == 1)
        #expect(first.logEnd(of: PartitionID(3)) == .empty)
        let listener = Listener()
        listener.start(first)
        var log = LogMaker(3)
        let home = address("A", "x")
        let records = [
            log.seal([], kind: .epochStart), log.turn(nil, .create(home, time: 1), .set(.state, [7])),
        ]
        first.append(records)
        listener.waitUntilDurable(records[1])
        try first.close()
        let second = try PartitionStore.open(configuration)
        #expect(second.identity.incarnation.rawValue == 2)
        #expect(second.identity.store == first.identity.store)
        #expect(second.identity.cluster == first.identity.cluster)
        #expect(second.identity.ring == first.identity.ring)
        #expect(second.logEnd(of: PartitionID(3)) == log.end)
        #expect(try second.actor(at: home, in: PartitionID(3))?.id == ActorID(rawValue: 2))
        try second.close()
        #expect(throws: StoreError.closed) { try second.close() }
        #expect(throws: StoreError.closed) { try second.nextWake(in: PartitionID(3)) }
        configuration.partitionCount = 8
        #expect(throws: StoreError.self) { try PartitionStore.open(configuration) }
    }

    @Test("A second store cannot open a locked directory (D30)")
    func secondStoreCannotOpenLockedDirectory() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        #expect(throws: StoreError.locked(directory: scratch.subpath("data"))) {
            try PartitionStore.open(.test(scratch.subpath("data")))
        }
        try store.close()
        try PartitionStore.open(.test(scratch.subpath("data"))).close()
    }

    @Test("Records appended before the start are written on close")
    func recordsAppendedBeforeStartAreWrittenOnClose() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        var log = LogMaker(0)
        let record = log.turn(nil, .create(address("A", ""), time: 1))
        store.append([record])
        store.commit([record.mark])
        try store.close()
        let again = try PartitionStore.open(.test(scratch.subpath("data")))
        #expect(try again.actor(ActorID(rawValue: 1), in: PartitionID(0)) != nil)
        try again.close()
    }

    @Test("A committed record is not applied until it is durable")
    func committedRecordIsNotAppliedUntilItIsDurable() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        let listener = Listener()
        var log = LogMaker(0)
        let record = log.turn(nil, .create(address("A", "k"), time: 1))
        store.commit([record.mark])
        store.requestApply([record.partition])
        #expect(try store.actor(ActorID(rawValue: 1), in: PartitionID(0)) == nil)
        listener.start(store)
        store.append([record])
        listener.waitUntilDurable(record)
        store.requestApply([record.partition])
        listener.waitUntilApplied(record)
        #expect(try store.actor(ActorID(rawValue: 1), in: PartitionID(0)) != nil)
        try store.close()
    }

    @Test("All state stores are readable while only a few are open")
    func allStateStoresAreReadableWhileOnlyFewAreOpen() throws {
        let scratch = Scratch()
        var configuration = StoreConfiguration.test(scratch.subpath("data"), partitions: 64)
        configuration.openStateStoresMax = 5
        configuration.stateLogBytesMax = 1
        for round in 0..<2 {
            let store = try PartitionStore.open(configuration)
            for partition in 0..<64 {
                var log = LogMaker(partition, end: store.logEnd(of: PartitionID(partition)))
                let home = address("A", "\(round)")
                store.append([log.turn(nil, .create(home, time: 1), .wake(at: UInt64(partition)))])
                store.commit([DurableMark(partition: log.partition, position: log.end.position)])
            }
            try store.close()
            let again = try PartitionStore.open(configuration)
            for partition in (0..<64).reversed() {
                #expect(try again.nextWake(in: PartitionID(partition)) == UInt64(partition))
                #expect(again.logEnd(of: PartitionID(partition)).position.rawValue == UInt64(round + 1))
                #expect(again.openTablesCount <= 6)
            }
            try again.close()
        }
    }

    @Test("A locked state store does not block other partitions", .timeLimit(.minutes(10)))
    func lockedStateStoreDoesNotBlockOtherPartitions() throws {
        let scratch = Scratch()
        var configuration = StoreConfiguration.test(scratch.subpath("data"))
        (configuration.openStateStoresMax, configuration.applyInterval) = (1, .milliseconds(5))
        let (store, listener) = (try PartitionStore.open(configuration), Listener())
        listener.start(store) { store.commit($0) }
        var logs = [0, 1].map { LogMaker($0, end: .empty) }
        func write(_ index: Int, _ key: String) -> SealedRecord {
            let record = logs[index].turn(nil, .create(address("A", key), time: 1))
            store.append([record])
            listener.waitUntilDurable(record)
            return record
        }
        for index in [0, 1] { listener.waitUntilApplied(write(index, "a")) }
        var shell: Connection? = try Connection(
            path: scratch.subpath("data/parts/0000/state.db"), create: false)
        try shell?.execute("SELECT * FROM actor")
        let refused = DispatchSemaphore(value: 0)
        store.exportSnapshot(of: PartitionID(0), epoch: Epoch(rawValue: 1), epochs: []) { result in
            #expect(throws: SnapshotError.self) { try result.get() }
            refused.signal()
        }
        refused.wait()
        let waiting = write(0, "b")
        listener.waitUntilApplied(write(1, "b"))
        withExtendedLifetime(shell) {
            #expect(store.appliedPosition(of: waiting.partition) < waiting.position)
        }
        shell = nil
        listener.waitUntilApplied(waiting)
        try store.close()
    }

    @Test("Idle state stores are closed, and reopened on use", .timeLimit(.minutes(10)))
    func idleStateStoresAreClosedAndReopenedOnUse() async throws {
        let scratch = Scratch()
        var configuration = StoreConfiguration.test(scratch.subpath("data"))
        configuration.applyInterval = .milliseconds(5)
        let store = try PartitionStore.open(configuration)
        let listener = Listener()
        listener.start(store)
        var log = LogMaker(0)
        for round in 0..<3 {
            let home = address("A", "\(round)")
            let record = log.turn(nil, .create(home, time: 1))
            store.append([record])
            listener.waitUntilDurable(record)
            store.commit([record.mark])
            listener.waitUntilApplied(record)
            #expect(try store.actor(at: home, in: PartitionID(0)) != nil)
            while store.openTablesCount > 0 { await Task.yield() }
            #expect(isLocked(scratch.subpath("data/parts/0000/state.db")))
        }
        try store.close()
        #expect(!isLocked(scratch.subpath("data/parts/0000/state.db")))
    }

    @Test(
        "More state stores stay open if files and memory allow",
        arguments: [
            (files: 1_024, mebibytes: 16_384, open: 512), (files: 1 << 20, mebibytes: 512, open: 512),
            (files: 8_192, mebibytes: 16_384, open: 2_048), (files: 1 << 20, mebibytes: 8_192, open: 4_096),
        ])
    func moreStateStoresStayOpenIfFilesAndMemoryAllow(files: Int, mebibytes: Int, open: Int) {
        var configuration = StoreConfiguration(directory: "unused")
        configuration.raiseOpenStoreLimit(spareFiles: files, memoryBytes: mebibytes << 20)
        #expect(configuration.openStateStoresMax == open)
    }

    @Test("D80: a round's partitions are due one at a time, and all before the next round's")
    func roundIsSpreadOverItsInterval() {
        var pacer = SweepPacer(interval: .milliseconds(64))
        pacer.beginRound(of: Array(0..<64), at: .zero)
        for number in 0..<10 {
            #expect(pacer.nextDueTime == .milliseconds(number))
            #expect(pacer.takeDue(at: .milliseconds(number)) == [PartitionID(number)])
        }
        #expect(pacer.takeDue(at: .milliseconds(29)) == (10...29).map { PartitionID($0) })
        pacer.beginRound(of: [64, 65], at: .milliseconds(64))
        #expect(pacer.takeDue(at: .milliseconds(64)) == (30...64).map { PartitionID($0) })
        #expect(pacer.takeDue(at: .milliseconds(65)) == [PartitionID(65)])
        #expect(pacer.nextDueTime == nil)
    }

    @Test("A round applies the next partitions of the sweep, and the urgent ones")
    func roundAppliesNextPartitionsAndUrgentOnes() {
        var queue = ApplyQueue(applied: Array(repeating: .zero, count: 8), urgentBytes: .max)
        let records = (0..<8).map { number in
            var log = LogMaker(number)
            return log.create("a")
        }
        _ = queue.add(records.map { .record($0) }[...], marks: [])
        _ = queue.commit(records.map(\.mark))
        #expect(queue.takeDuePartitions(.none).apply.isEmpty)
        _ = queue.requestApply([PartitionID(2)])
        #expect(queue.takeRound() == [0, 1, 2])
        #expect(queue.takeRound() == [3])
        #expect(queue.takeDuePartitions(.all).apply == [4, 5, 6, 7])
    }

    @Test(
        "D80: a sweep bounds the transactions of a round, and the wait of a record",
        arguments: [(1, 4), (16, 4), (256, 4), (2_048, 32)])
    func sweepBoundsTransactionsAndWaits(partitions: Int, roundsMax: Int) {
        var random = SplitMix64(seed: UInt64(partitions))
        var queue = ApplyQueue(applied: Array(repeating: .zero, count: partitions), urgentBytes: .max)
        var ends = [LogPosition](repeating: .zero, count: partitions)
        var (waitingSince, appliedAt) = ([Int: Int](), [Int: Int]())
        var (largestRound, longestWait, shortestGap) = (0, 0, Int.max)
        for round in 0..<5 * roundsMax {
            // Each of the first rounds is idle, lightly loaded or saturated.
            let load = round < 4 * roundsMax ? [0, 3, partitions / 4 + 1].randomElement(using: &random)! : 0
            for index in round == 0
                ? Array(0..<partitions)
                : (0..<load).map({ _ in
                    Int.random(in: 0..<partitions, using: &random)
                })
            {
                ends[index] = ends[index].next
                let record = SealedRecord(
                    partition: PartitionID(index), position: ends[index], hash: 0, bytes: [0])
                _ = queue.add([.record(record)], marks: [])
                _ = queue.commit([record.mark])
                waitingSince[index] = waitingSince[index] ?? round
            }
            let due = queue.takeRound()
            largestRound = max(largestRound, due.count)
            for index in due where queue.take(index, recordsMax: .max).last?.position == ends[index] {
                longestWait = max(longestWait, round + 1 - waitingSince.removeValue(forKey: index)!)
                if let last = appliedAt.updateValue(round, forKey: index) {
                    shortestGap = min(shortestGap, round - last)
                }
            }
        }
        #expect(waitingSince.isEmpty)
        #expect(largestRound <= 64)
        #expect(longestWait <= roundsMax)
        #expect(shortestGap >= 4)
        let stores = StateStoreSet(partitionCount: partitions, parts: "unused", openMax: partitions)
        #expect(stores.intervalsUntilClosed > roundsMax, "a store is not closed between two sweeps")
    }

    @Test("Every partition is applied without a request", .timeLimit(.minutes(10)))
    func everyPartitionIsAppliedWithoutRequest() throws {
        let scratch = Scratch()
        var configuration = StoreConfiguration.test(scratch.subpath("data"), partitions: 8)
        configuration.applyInterval = .milliseconds(5)
        let (store, listener) = (try PartitionStore.open(configuration), Listener())
        listener.start(store) { store.commit($0) }
        let records = (0..<8).map { number in
            var log = LogMaker(number)
            return log.create("a")
        }
        store.append(records)
        for record in records {
            listener.waitUntilApplied(record)
            #expect(try store.actor(at: address("A", "a"), in: record.partition) != nil)
        }
        try store.close()
    }

    @Test(
        "Idle state stores stay open while they are a minority",
        arguments: [(busy: 3, closed: 0), (busy: 2, closed: 2), (busy: 0, closed: 4)])
    func idleStateStoresStayOpenWhileTheyAreMinority(busy: Int, closed: Int) throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(.test(scratch.subpath("data")))
        defer { try? store.close() }
        try FileManager.default.createDirectory(
            atPath: scratch.subpath("own"), withIntermediateDirectories: true)
        let tables = StateStoreSet(partitionCount: 4, parts: scratch.subpath("own"), openMax: 16)
        defer { tables.shutDown() }
        for index in 0..<4 {
            var log = LogMaker(numericCast(index))
            _ = try tables[index].apply([log.create("a")], template: store.applier.template)
        }
        var marks: Deque<UInt64> = []
        for _ in 0...tables.intervalsUntilClosed {
            for index in 0..<busy { #expect(try tables[index].tryLockFile()) }
            _ = tables.closeUnused(&marks)
        }
        #expect(tables.openCount == 4 - closed)
    }

    /// Returns whether SQLite in another process would fail to acquire a shared lock.
    private func isLocked(_ path: String) -> Bool {
        let descriptor = open(path, O_RDONLY)
        defer { close(descriptor) }
        var range = flock()
        (range.l_type, range.l_start, range.l_len) = (Int16(F_RDLCK), 0x4000_0002, 510)
        // Command 36 is F_OFD_GETLK, which also reports the locks of this process.
        return fcntl(descriptor, 36, &range) == 0 && range.l_type == F_WRLCK
    }

    @Test("The error for an unusable directory names its path")
    func errorForUnusableDirectoryNamesItsPath() throws {
        let scratch = Scratch()
        try Data([1]).write(to: URL(fileURLWithPath: scratch.subpath("file")))
        for path in [scratch.subpath("file"), "/proc/apus-store", scratch.subpath("missing/data")] {
            do {
                _ = try PartitionStore.open(.test(path))
                Issue.record("\(path) was accepted")
            } catch {
                #expect(error.description.contains(path))
            }
        }
    }
}

extension ApplyQueue {
    /// Returns the urgent partitions and those of the sweep's next round, without pacing.
    fileprivate mutating func takeRound() -> [Int] {
        let swept: [PartitionID] = advanceSweep().map { PartitionID($0) }
        _ = requestApply(swept)
        return takeDuePartitions(.none).apply
    }
}
