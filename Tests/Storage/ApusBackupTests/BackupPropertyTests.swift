#if SYSTEM_TIER
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import ApusBackup

@Suite("Properties of a continuous backup", .systemTier, .timeLimit(.minutes(10)))
struct BackupPropertyTests {
    private enum Fault: CaseIterable {
        case delete, truncate, delay, duplicate

        /// Returns false if the fault equals another one for this file.
        func apply(to name: String, in store: MemoryBackupStore) -> Bool {
            guard let file = store.files.withLock({ $0[name] }) else { return false }
            switch self {
            case .delete: store.delete(name)
            case .truncate: store.write(Array(file.bytes.prefix(file.bytes.count * 3 / 4)), to: name)
            // A delayed upload leaves the previous contents. For a new file, that equals a deletion.
            case .delay:
                guard let previous = file.previous else { return false }
                store.write(previous, to: name)
            case .duplicate:
                let dot = name.lastIndex(of: ".") ?? name.endIndex
                for copy in [name + ".new", name[..<dot] + " (1)" + name[dot...]] {
                    store.write(file.bytes, to: copy)
                }
            }
            return true
        }
    }

    /// A time to restore as the system clock showed it, and the records that existed then.
    private typealias Moment = (time: UInt64?, records: [[UInt64]])

    private static let seeds: [UInt64] = Array(
        1...(ProcessInfo.processInfo.environment["APUS_BACKUP_SEEDS"].flatMap { UInt64($0) } ?? 1))
    private let second: UInt64 = BackupHistory.second

    private func problems(_ node: ContinuousBackup) -> Double? {
        node.metrics().first { $0.name == "apus_backup_problems" }?.value
    }

    private func audit(_ nodes: [ContinuousBackup]) async throws {
        for node in nodes {
            var auditor = Auditor(node)
            try await auditor.run()
        }
    }

    private func failure(_ work: () async throws -> Void) async -> String {
        do { try await work() } catch { return "\(error)" }
        return "no failure"
    }

    /// Writes a history with idle periods, two failovers, a clock that is a month ahead for one step, and a
    /// clock that is corrected by two minutes.
    private func write(_ history: BackupHistory, _ random: inout SplitMix64) async throws -> [Moment] {
        let jump = Int.random(in: 1...4, using: &random)
        let correction = Int.random(in: 7...9, using: &random)
        let failovers = (1...10).shuffled(using: &random).prefix(2)
        var moments: [Moment] = []
        for step in 0..<12 {
            history.advance(
                seconds: 20, step: [jump: 2_592_000, jump + 1: -2_592_000, correction: 120][step] ?? 0)
            for partition in BackupHistory.partitions where step == 0 || random.next() % 3 == 0 {
                try await history.write(partition)
            }
            if failovers.contains(step) {
                try await history.failOver(Int(random.next() % 2), returning: Int(random.next() % 4))
            }
            try await history.ship()
            guard step != jump else {
                try await audit(history.nodes)
                continue
            }
            moments.append((history.clock.reading.withLock { $0.system } + 5 * second, history.model))
        }
        return moments.dropLast() + [(nil, history.model)]
    }

    /// Checks that a restore is exact, or else fails with a cause and then restores what it reports.
    /// - Returns: Whether the restore succeeded.
    private func check(
        _ history: BackupHistory, _ store: MemoryBackupStore, _ moment: Moment, _ label: String
    ) async throws -> Bool {
        let comment: Comment = "\(label), at \(moment.time ?? 0)"
        do {
            let found = try await history.restore(from: store, at: moment.time)
            #expect(found.records == moment.records, comment)
            return true
        } catch let error as OperatorFailure {
            let causes = ["missing", "damaged", "no uploads", "ambiguous", "starts at", "gap"]
            #expect(causes.contains { "\(error)".contains($0) }, "\(comment): \(error)")
            guard "\(error)".contains("--accept-data-loss") else { return false }
        }
        let found = try await history.restore(from: store, at: moment.time, accepting: true)
        #expect(!found.report.shortfalls.isEmpty, comment)
        for (restored, all) in zip(found.records, history.model) {
            #expect(all.starts(with: restored) && restored.last ?? 0 <= found.time, comment)
            #expect(restored.count >= all.count { $0 < found.report.completeUntil ?? 0 }, comment)
        }
        return false
    }

    @Test(
        "D65 to D69: every restore equals the model, or fails and names the cause",
        arguments: seeds)
    func restoreIsExactOrNamesTheCause(seed: UInt64) async throws {
        var random = SplitMix64(seed: seed)
        let history = try await BackupHistory()
        let moments = try await write(history, &random)
        let newest = moments[moments.count - 1]
        for moment in moments { #expect(try await check(history, history.folder, moment, "no fault")) }
        var failures = 0
        for name in history.folder.names {
            for fault in Fault.allCases {
                let store = history.folder.copy()
                guard fault.apply(to: name, in: store) else { continue }
                let isRedundant = fault == .duplicate || name.contains("/parts/")
                let earlier = try #require(moments.dropLast().randomElement(using: &random))
                for moment in fault == .duplicate ? [newest] : [newest, earlier] {
                    let succeeded = try await check(history, store, moment, "\(fault) \(name)")
                    #expect(succeeded || !isRedundant, "\(fault) \(name)")
                    if !succeeded { failures += 1 }
                }
            }
        }
        #expect(failures > 0)
        try await checkSecondCluster(history, moments)
        try await checkRepair(history, &random)
    }

    /// A copy of the cluster with a short retention is reported, and neither deletes nor replaces the backup.
    private func checkSecondCluster(_ history: BackupHistory, _ moments: [Moment]) async throws {
        let store = history.folder
        let production = history.nodes[0]
        let before = store.names
        let known = problems(production) ?? 0
        let trial = history.start(0, in: store, origin: 1, retention: .seconds(5))
        for partition in BackupHistory.partitions { history.serve(partition, on: trial) }
        var auditor = Auditor(trial)
        // Production uploads nothing during these audits, so it looks as if it had been replaced.
        for _ in 0..<3 {
            try await history.ship([trial])
            try await auditor.run()
            history.advance(seconds: 80)
        }
        trial.stop()
        #expect(Set(before).isSubset(of: store.names))
        try await history.ship()
        try await audit([production])
        #expect(problems(production) ?? 0 > known)
        #expect(await failure { _ = try await history.restore(from: store) }.contains("--cluster"))
        let found = try await history.restore(from: store, cluster: production.timeline.name)
        #expect(found.records == history.model)
        for name in store.names where name.contains(trial.timeline.name) { store.delete(name) }
    }

    /// The nodes repair any file that the newest data needs, and retention keeps that data restorable.
    private func checkRepair(_ history: BackupHistory, _ random: inout SplitMix64) async throws {
        // Start from fresh base backups, so that every restore below needs a segment as well.
        history.advance(seconds: 80)
        for partition in BackupHistory.partitions { try await history.write(partition) }
        try await history.ship()
        for (kind, fault) in [
            (".log", Fault.delete), (".log", .truncate), (".pages", .truncate), (".index", .delete),
        ] {
            history.advance(seconds: 5)
            let partition = Int(random.next() % 4)
            try await history.write(partition)
            try await history.ship()
            let node = history.nodes[history.owners[partition]]
            let (generation, entries) = try #require(node.shipped)
            let segments = try await node.timeline.segments(of: generation).map { node.timeline.file($0) }
            let parts = (entries[partition]?.base?.part?.files ?? []).map {
                node.timeline.archive.directory + "/" + $0
            }
            let name = try #require((segments + parts).last { $0.hasSuffix(kind) })
            #expect(fault.apply(to: name, in: history.folder))
            history.advance(seconds: 1)
            try await audit([node])
            while node.shipped?.1[partition]?.base?.time != history.now {
                try await history.ship([node])
            }
            try await history.ship()
            let found = try await history.restore(from: history.folder)
            #expect(
                found.records == history.model && found.report.damagedFiles.allSatisfy { $0.contains(".log") }
            )
        }
        history.advance(seconds: 400)
        for partition in BackupHistory.partitions { try await history.write(partition) }
        try await history.ship()
        history.advance(seconds: 7_200)
        try await history.ship()
        let before = history.folder.names
        try await audit(history.nodes)
        #expect(history.folder.names.count < before.count)
        #expect(try await history.restore(from: history.folder).records == history.model)
    }

    @Test("D66: a read error during an audit only delays a repair", arguments: ["/generations/", "/log/"])
    func readErrorOnlyDelaysRepair(directory: String) async throws {
        let history = try await BackupHistory()
        // The first record causes a base backup, and the second needs a segment.
        for seconds: UInt64 in [80, 5] {
            history.advance(seconds: seconds)
            try await history.write(0)
            try await history.ship()
        }
        let node: ContinuousBackup = history.nodes[0]
        // Stop the shipper, which would take the repair request.
        node.stop()
        let shipped = try #require(node.shipped)
        let segments: [Segment.Name] = try await node.timeline.segments(of: shipped.generation)
        let segment: Segment.Name = try #require(segments.last)
        let files: [String] = [node.timeline.file(shipped.generation), node.timeline.file(segment)]
        let damaged: Set<String> = Set(files.filter { $0.contains(directory) })
        for name in damaged { #expect(Fault.truncate.apply(to: name, in: history.folder)) }

        let parts: Set<String> = Set(history.folder.names.filter { $0.contains("/parts/") })
        history.folder.unreadableFiles.withLock { $0 = parts }
        var auditor = Auditor(node)
        let message: String = await failure { try await auditor.run() }
        #expect(message.contains("cannot read"))

        history.folder.unreadableFiles.withLock { $0 = [] }
        try await auditor.run()
        // A later request must not replace the pending one.
        node.requestRepair(of: [1], replacing: [])
        let repair: ContinuousBackup.Repair? = node.takeRepair()
        #expect(repair?.files == damaged)
        #expect(repair?.partitions == [0, 1])
    }

    @Test("D66: the nodes and a restore both notice a folder that is not shared")
    func unsharedFolderIsNoticed() async throws {
        let history = try await BackupHistory(secondFolder: MemoryBackupStore())
        history.advance(seconds: 20)
        for partition in BackupHistory.partitions { try await history.write(partition) }
        try await history.ship()
        try await audit(history.nodes)
        #expect(history.nodes.map(problems) == [1, 1])
        #expect(
            await failure { _ = try await history.restore(from: history.folder) }.contains(
                "partitions 1, 2, 3"))
        let found = try await history.restore(from: history.folder, accepting: true)
        #expect(found.records == [history.model[0], [], [], []])
    }

    @Test("D301: an audit expects uploads only of partitions that were served since the previous audit")
    func unservedPartitionsRaiseNoProblem() async throws {
        let history = try await BackupHistory(secondFolder: MemoryBackupStore())
        try await history.ship()
        let node: ContinuousBackup = history.nodes[0]
        var auditor = Auditor(node)
        // Partition 1 is unavailable twice, and then changes its owner.
        let epochs: [[Int: UInt64]] = [[:], [:], [1: 1], [1: 2], [1: 2]]
        var counts: [Double?] = []
        for available in epochs {
            node.observeAvailability { available.mapValues { Epoch(rawValue: $0) } }
            try await auditor.run()
            counts.append(problems(node))
        }
        #expect(counts == [0, 0, 0, 0, 1])
    }

    @Test("D311: a copy never deletes the timeline of an original that has stopped uploading")
    func copyKeepsSilentOriginal() async throws {
        let history = try await BackupHistory()
        try await history.ship()
        for node in history.nodes { node.stop() }
        let before = history.folder.names
        let copy = history.start(0, in: history.folder, origin: 1, retention: .seconds(5))
        defer { copy.stop() }
        for partition in BackupHistory.partitions { history.serve(partition, on: copy) }
        var auditor = Auditor(copy)
        for _ in 0..<5 {
            try await history.ship([copy])
            try await auditor.run()
            history.advance(seconds: 3_000)
        }
        #expect(Set(before).isSubset(of: history.folder.names))
    }

    @Test("D66: missing uploads of another node count as a problem only if they last")
    func shortSilenceIsNoProblem() async throws {
        let history = try await BackupHistory()
        try await history.ship()
        let node = history.nodes[0]
        var auditor = Auditor(node)
        func audit(shipping nodes: [ContinuousBackup]) async throws -> Double? {
            history.advance(seconds: 25)
            try await history.ship(nodes)
            try await auditor.run()
            return problems(node)
        }
        var counts: [Double?] = []
        for _ in 0..<3 { counts.append(try await audit(shipping: [node])) }
        counts.append(try await audit(shipping: history.nodes))
        for _ in 0..<5 { counts.append(try await audit(shipping: [node])) }
        #expect(counts == [0, 0, 0, 0, 0, 0, 0, 0, 1])
    }

    @Test("D66: a node and a restore both notice a copy of a data directory that writes to the same timeline")
    func copiedDirectoryIsNoticed() async throws {
        let history = try await BackupHistory()
        history.advance(seconds: 20)
        let copy = history.start(0, in: history.folder)
        defer { copy.stop() }
        history.serve(0, on: copy)
        try await history.ship([copy])
        history.advance(seconds: 15)
        try await history.write(0)
        try await history.ship()
        try await audit([copy])
        #expect(problems(copy) == 1)
        #expect(await failure { _ = try await history.restore(from: history.folder) }.contains("two copies"))
    }

    @Test("D66: a node reports an emptied folder, even if new base backups have already replaced its files")
    func emptiedFolderIsNoticed() async throws {
        let history = try await BackupHistory()
        let node = history.start(0, in: MemoryBackupStore(), uploadInterval: .milliseconds(1))
        defer { node.stop() }
        for partition in BackupHistory.partitions { history.serve(partition, on: node) }
        try await history.ship([node])
        #expect(problems(node) == 0)
        try await node.timeline.store.delete(node.timeline.markerFile)
        while try await node.timeline.marker() == nil { try await Task.sleep(for: .milliseconds(2)) }
        #expect(problems(node) == 1)
    }

    @Test("A verification reports a missing heartbeat, and missing files that only earlier times need")
    func verificationReportsMissingFiles() async throws {
        let history = try await BackupHistory()
        for seconds: UInt64 in [10, 10, 400, 400] {
            history.advance(seconds: seconds)
            try await history.write(0)
            try await history.ship()
        }
        func notes(_ store: MemoryBackupStore) async throws -> [String] {
            try await BackupFolder(store: store).restorePoint(at: nil, of: nil).verify().report.notes
        }
        #expect(try await notes(history.folder) == [])
        let oldest = history.folder.files.withLock { $0 }.sorted { $0.value.modifiedAt < $1.value.modifiedAt }
        for (kind, place) in [(".log", "/log/"), (".index", "/parts/"), ("nodes/1.json", "/nodes/")] {
            let store = history.folder.copy()
            store.delete(try #require(oldest.first { $0.key.hasSuffix(kind) }).key)
            #expect(try await notes(store).map { $0.contains(place) } == [true], "\(kind)")
        }
    }

    @Test(
        "A file or a missing folder is rejected as a backup folder", arguments: [#filePath, #filePath + "x"])
    func otherPathIsRejected(path: String) async {
        #expect(
            await failure { _ = try await BackupFolder(path: path).backupNames() }.contains("no such folder"))
    }

    @Test("A time without seconds warns if it selects a backup from later in that period")
    func laterBackupIsReported() async throws {
        let history = try await BackupHistory()
        let manifest = try JSONEncoder().encode(history.nodes[0].refreshManifest().0)
        let store = MemoryBackupStore()
        for time in ["14-29-10", "14-30-40"] { store.write(Array(manifest), to: "2020-01-31T\(time)Z.json") }
        for (time, name, warnings) in [
            ("14:30", "14-30-40", 1), ("14:30:00", "14-29-10", 0), ("15", "14-30-40", 0),
        ] {
            let point = try await BackupFolder(store: store).restorePoint(at: "2020-01-31 " + time, of: nil)
            #expect(point.name == "2020-01-31T\(name)Z" && point.report.warnings.count == warnings)
        }
    }

    @Test("D67: a node that starts with its clock a month ahead deletes nothing")
    func wrongClockAtStartDeletesNothing() async throws {
        let history = try await BackupHistory()
        for _ in 0..<4 {
            history.advance(seconds: 400)
            for partition in BackupHistory.partitions { try await history.write(partition) }
            try await history.ship()
        }
        try await audit(history.nodes)
        #expect(history.nodes.map(problems) == [0, 0])
        history.nodes[1].stop()
        history.advance(seconds: 2_592_000)
        let before = history.folder.names
        let restarted = history.start(0, in: history.folder)
        history.nodes[0].stop()
        defer { restarted.stop() }
        for partition in BackupHistory.partitions { history.serve(partition, on: restarted) }
        try await history.ship([restarted])
        try await audit([restarted])
        #expect(Set(before).isSubset(of: history.folder.names))
    }

    @Test(
        "An idle cluster's records expire, and it then takes no more base backups", arguments: [false, true])
    func idleRecordsExpire(handsOver: Bool) async throws {
        let history = try await BackupHistory()
        history.advance(seconds: 10)
        for partition in BackupHistory.partitions { try await history.write(partition) }
        try await history.ship()
        history.advance(seconds: 100)
        try await history.ship()
        if handsOver { try await history.handOver(1, to: 0) }
        let timeline: Timeline = history.nodes[0].timeline
        var hasRecords = true
        // Base backups run in the background, so the number of rounds varies.
        for _ in 0..<200 where hasRecords {
            history.advance(seconds: 400)
            try await history.ship()
            try await audit(history.nodes)
            hasRecords = false
            for name in try await timeline.generations() where !hasRecords {
                hasRecords = try await !timeline.segments(of: name).isEmpty
            }
        }
        #expect(!hasRecords)
        #expect(try await history.restore(from: history.folder).records == history.model)
        func generations() -> [Generation.Name?] { history.nodes.map { $0.shipped?.0 } }
        let settled: [Generation.Name?] = generations()
        for _ in 0..<20 {
            history.advance(seconds: 400)
            try await history.ship()
        }
        #expect(generations() == settled)
    }

    @Test("D65: a time in the future, or after the last upload, is rejected")
    func laterTimesAreRejected() async throws {
        let history = try await BackupHistory()
        let future = UInt64(Date().timeIntervalSince1970 + 7_200) * second
        for (time, cause) in [(future, "in the future"), (history.now + 60 * second, "no uploads after")] {
            #expect(
                await failure { _ = try await history.restore(from: history.folder, at: time) }.contains(
                    cause))
        }
    }

    @Test("A continuous backup of release 0.4.0 restores to a time and to its end")
    func releasedBackupRestores() async throws {
        let directory = NSTemporaryDirectory() + "apus-released-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let archive = URL(filePath: #filePath + "/../../../Released/0.4.0-continuous-backup.tar.gz")
            .standardized
        let tar = try Process.run(
            URL(filePath: "/usr/bin/env"), arguments: ["tar", "-xzf", archive.path, "-C", directory])
        tar.waitUntilExit()
        try #require(tar.terminationStatus == 0)
        for (time, count) in [("2026-12-29T01:16:55.5Z", 1), (nil, 111)] as [(String?, Int)] {
            let point = try await BackupFolder(path: directory + "/backups").restorePoint(at: time, of: nil)
            let outcome = try await point.load(into: directory)
            let actors = try outcome.files.values.flatMap {
                try StateStoreCopy(path: $0.path).actors(limit: 10, after: nil)
            }
            let states = actors.map { String(decoding: $0.state ?? [], as: UTF8.self) }
            #expect(states == Array(repeating: #"{"count":\#(count)}"#, count: 3))
            #expect(outcome.report.notes.isEmpty)
        }
    }

    @Test("The heartbeat format is stable")
    func heartbeatFormatIsStable() throws {
        let text = """
            {"format":1,"generation":2,"isFinal":true,"marks":{"7":{"completeAt":3,"position":5}},\
            "processStart":1,"retention":9,"time":4}
            """
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        for text in [text, text.replacing(#""time""#, with: #""sequence":6,"time""#)] {
            #expect(try encoder.encode(#require(Heartbeat.decode(Array(text.utf8)))) == Data(text.utf8))
        }
    }
}
#endif
