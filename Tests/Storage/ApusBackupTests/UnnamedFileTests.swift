import ApusBase
import ApusStorage
import ApusTransport
import Foundation
import Testing

@testable import ApusBackup

@Suite("Temporary state stores without names", .timeLimit(.minutes(5)))
struct UnnamedFileTests {
    @Test("A403: the state stores of a continuous backup are replayed and read without a name")
    func replayedStoresHaveNoNames() async throws {
        let history = try await BackupHistory()
        for partition in BackupHistory.partitions {
            history.advance(seconds: 1)
            try await history.write(partition)
        }
        history.advance(seconds: 1)
        try await history.ship()
        let point: RestorePoint = try await BackupFolder(store: history.folder).restorePoint(at: nil, of: nil)
        let scratch: String = history.directory + "/scratch"
        try StoreFile.createDirectory(scratch)

        var files: [PartitionID: ScratchFile] = try await point.load(into: scratch).files
        #expect(try StoreFile.fileNames(in: scratch) == [])
        let readers: [PartitionID: StateStoreCopy] = try files.mapValues { try $0.makeReader() }
        files = [:]
        for partition in BackupHistory.partitions {
            let items = try #require(readers[PartitionID(partition)]).items(of: .partition, space: .call)
            #expect(try items.map { try TurnOperation.itemNumber($0.id) } == history.model[partition])
        }
    }

    @Test("The path of a closed file does not open the next file with its descriptor")
    func reusedDescriptorIsRejected() throws {
        let empty: [UInt8] = try StagedBackup.emptyStateStore(scratchDirectory: NSTemporaryDirectory())
        let first = try UnnamedFile(in: NSTemporaryDirectory())
        let second = try UnnamedFile(in: NSTemporaryDirectory())
        defer { for file in [first, second] { close(file.descriptor) } }
        try StoreFile.writeAll(second.descriptor, empty, at: 0, path: second.path)
        try #require(dup2(second.descriptor, first.descriptor) >= 0)
        #expect(try StateStoreCopy(path: second.path).end.position == .zero)
        #expect(throws: StoreError.self) { _ = try StateStoreCopy(path: first.path) }
    }

    @Test("A failure to write a backup's file does not advise a restart")
    func writeFailureAdvisesNoRestart() {
        let folder: String = "/dev/null/backups"
        let failures: [OperatorFailure?] = [
            #expect(throws: OperatorFailure.self) { try ScratchFile(in: folder, isAnonymous: true) },
            #expect(throws: OperatorFailure.self) { try ScratchFile(in: folder, isAnonymous: false) },
        ]
        for failure in failures { #expect(failure?.description.hasSuffix("the system log") == true) }
    }
}
