import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusServer
import ApusStorage
import Foundation
import Logging
import TestTiers
import Testing

@testable import ApusBackup
@testable import ApusCLI

private struct Payment: Codable, Sendable {
    var amount: Int
    var to: String
}

/// A bank account. Money in transit exists only as a message, so a lost or duplicated message changes the
/// total balance.
private struct Account: DurableActor {
    struct State: DurableState { var balance = 1000 }
    struct Queues: Declarations { let deposits = Queue<Int>() }
    struct Actions: Declarations {
        let balance = Query<Int> { $0.state.balance }
        let pay = Action<Payment, NoOutput> { turn, payment in
            turn.state.balance -= payment.amount
            turn.send(payment.amount, to: \.deposits, of: \Bank.account, payment.to)
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("deposits") { loop in
            let deposit = try await loop.next("wait", from: \.deposits)
            try await loop.turn("take") { $0.state.balance += deposit.body }
        }
    }
}

private struct Bank: Registry { let account = Account() }

@Suite("Backups", .timeLimit(.minutes(5)))
struct BackupTests {
    private static let accountCount = 40

    private static func start(
        _ directory: String, shippingTo folder: BackupFolder? = nil
    ) async throws -> Node {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.backup = folder.map { .init(destination: $0.store) }
        configuration.backup?.baseInterval = .seconds(2)
        return try await Node.start(
            Bank(), configuration: configuration,
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        ) { Issue.record("the journal failed: \($0)") }
    }

    private static func balances(_ client: Client<Bank>) async throws -> [Int] {
        var balances: [Int] = []
        for number in 0..<accountCount { balances.append(try await client.account("a\(number)").balance()) }
        return balances
    }

    /// Polls the balances until they add up to at least the initial total, and returns them. The sum is lower
    /// while transfers are in transit.
    private static func settledBalances(_ client: Client<Bank>) async throws -> [Int] {
        while true {
            let found = try await balances(client)
            guard found.reduce(0, +) < accountCount * 1000 else { return found }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private static func backUp(_ node: Node, to folder: String) async throws -> BackupRun.Outcome {
        let connection = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
        return try await BackupRun(from: connection, to: BackupFolder(path: folder), rate: nil).run()
    }

    private static func restore(_ folder: BackupFolder, _ name: String, to data: String) async throws {
        try await folder.restorePoint(at: name, of: nil).restore(into: data, .resume)
    }

    #if SYSTEM_TIER
    @Test(
        "W60: a backup under load has each message once, in the sender's state or in the receiver's",
        .systemTier)
    func nothingIsDoubledOrLost() async throws {
        let scratchDirectory = NSTemporaryDirectory() + "apus-backup-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: scratchDirectory) }
        try FileManager.default.createDirectory(atPath: scratchDirectory, withIntermediateDirectories: true)
        let folder = BackupFolder(path: scratchDirectory + "/backups")
        let node = try await Self.start(scratchDirectory + "/data", shippingTo: folder)
        let client = try Client(Bank.self, node: "http://127.0.0.1:\(node.port)")
        _ = try await Self.balances(client)
        let load = (0..<8).map { worker in
            Task {
                var random = SystemRandomNumberGenerator()
                while !Task.isCancelled {
                    let from = Int.random(in: 0..<Self.accountCount, using: &random)
                    let to = Int.random(in: 0..<Self.accountCount, using: &random)
                    _ = try? await client.account("a\(from)").pay(Payment(amount: 1 + worker, to: "a\(to)"))
                }
            }
        }
        var names: [String] = []
        for _ in 0..<3 {
            names.append(try await Self.backUp(node, to: folder.path).name)
            try await Task.sleep(for: .seconds(1))
        }
        names.append(Timeline.formattedTime(UInt64(Date().timeIntervalSince1970 * 1e6)))
        for task in load { task.cancel() }
        for task in load { await task.value }
        let last = try await Self.settledBalances(client)
        names.append(try await Self.backUp(node, to: folder.path).name)
        await client.close()
        try await node.stop()
        for name in names {
            let data = scratchDirectory + "/" + name
            try await Self.restore(folder, name, to: data)
            let node = try await Self.start(data)
            let client = try Client(Bank.self, node: "http://127.0.0.1:\(node.port)")
            let found = try await Self.settledBalances(client)
            #expect(found.reduce(0, +) == Self.accountCount * 1000, "\(name)")
            if name == names.last { #expect(found == last) }
            // Idempotency keys depend on the cluster ID, so a restore must preserve it.
            let status: StatusDocument = try await {
                let connection = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
                return try connection.decode(from: await connection.get("/status"))
            }()
            #expect(try await folder.restorePoint(at: name, of: nil).manifest.cluster == status.cluster)
            await client.close()
            try await node.stop()
        }
    }
    #endif

    @Test(
        "Times are parsed or rejected",
        arguments: [
            ("2027-01-31", "2027-01-31"), ("2027-01-31 14:30", "2027-01-31T14-30"),
            ("2027-01-31t14:30:05z", "2027-01-31T14-30-05"), ("2027-01-31T14-30-05Z", "2027-01-31T14-30-05"),
            ("yesterday", nil), ("31.12.2020", nil), ("2027-01-31 23:00+02:00", nil), ("2027-1-31", nil),
            ("", nil),
        ] as [(String, String?)])
    func timesAreParsedOrRejected(text: String, plain: String?) {
        #expect(BackupFolder.normalizedTime(text) == plain)
    }

    @Test("Only changes are copied and old backups are deleted")
    func onlyChangesAreCopiedAndOldBackupsAreDeleted() async throws {
        let scratchDirectory = NSTemporaryDirectory() + "apus-backup-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: scratchDirectory) }
        let folder = BackupFolder(path: scratchDirectory + "/backups")
        try await folder.store.create()
        let node = try await Self.start(scratchDirectory + "/data")
        let client = try Client(Bank.self, node: "http://127.0.0.1:\(node.port)")
        _ = try await Self.balances(client)
        let first = try await Self.backUp(node, to: folder.path)
        #expect(first.copiedBytes > first.bytes / 4 && first.partitionCount > 10)
        _ = try await client.account("a1").pay(Payment(amount: 1, to: "a1"))
        _ = try await Self.settledBalances(client)
        try await Task.sleep(for: .seconds(1))
        let second = try await Self.backUp(node, to: folder.path)
        #expect(second.copiedBytes > 0 && second.copiedBytes < first.copiedBytes / 4)
        #expect(try await folder.backupNames() == [first.name, second.name])
        #expect(try await folder.backupName(at: first.name) == first.name)
        var retention = BackupRetention(in: folder, of: second.writer)
        retention.ownership = BackupOwnership(writer: second.writer, lineages: second.lineages)
        try await retention.prune(toNewest: 1)
        #expect(try await folder.backupNames() == [second.name])
        let manifest = try await folder.manifest(second.name)
        for part in manifest.parts { _ = try await folder.archive.load(part, into: scratchDirectory) }
        await client.close()
        try await node.stop()

        // Existing data is never overwritten.
        let failure = await #expect(throws: OperatorFailure.self) {
            try await Self.restore(folder, second.name, to: scratchDirectory + "/data")
        }
        #expect(failure?.description.contains("is not empty") == true)
    }
}

@Suite("Checking a data directory offline")
struct DoctorTests {
    /// Returns the contents of every file except the lock file, by relative path.
    private static func files(_ directory: String) throws -> [String: Data] {
        var found: [String: Data] = [:]
        for name in try FileManager.default.subpathsOfDirectory(atPath: directory)
        where name != "identity.lock" {
            found[name] = FileManager.default.contents(atPath: directory + "/" + name)
        }
        return found
    }

    @Test("Doctor reports contents and changes nothing")
    func doctorReportsContentsAndChangesNothing() async throws {
        let scratchDirectory = NSTemporaryDirectory() + "apus-doctor-test-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: scratchDirectory) }
        let node = try await Node.start(
            Bank(), configuration: NodeConfiguration(dataDirectory: scratchDirectory, port: 0),
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        ) { Issue.record("the journal failed: \($0)") }
        let client = try Client(Bank.self, node: "http://127.0.0.1:\(node.port)")
        for number in 0..<5 { _ = try await client.account("a\(number)").balance() }
        await client.close()
        #expect(throws: StoreError.locked(directory: scratchDirectory)) {
            try StoreExamination(of: scratchDirectory)
        }
        try await node.stop()
        let before = try Self.files(scratchDirectory)
        let whole = try StoreExamination(of: scratchDirectory)
        #expect(whole.actorCount == 5 && whole.faults.isEmpty, "\(whole.faults)")
        let advice = try DirectoryDiagnosis(of: scratchDirectory).lines.last
        #expect(advice == "No problems found. You can start the node.")
        #expect(try Self.files(scratchDirectory) == before)

        let tokens = scratchDirectory + "/access"
        try Data([1, 2, 3, 4, 5, 6]).write(to: URL(filePath: tokens))
        #expect(try DirectoryDiagnosis(of: scratchDirectory).faults.map { $0.contains(tokens) } == [true])
        try FileManager.default.removeItem(atPath: tokens)

        let witness = scratchDirectory + "/lanes/0/witness"
        try Data(repeating: 7, count: 64).write(to: URL(filePath: witness))
        let broken = try StoreExamination(of: scratchDirectory)
        #expect(broken.faults.count == 1 && broken.faults[0].contains(witness), "\(broken.faults)")
        #expect(try DirectoryDiagnosis(of: scratchDirectory).lines.last?.contains("backup restore") == true)
        #expect(try DirectoryDiagnosis(of: scratchDirectory).lines.last?.contains("apus salvage") == true)
    }
}
