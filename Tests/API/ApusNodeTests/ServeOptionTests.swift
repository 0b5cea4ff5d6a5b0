import ApusExecutor
import ApusMesh
import ApusRuntime
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Testing

@testable import ApusNode

@Suite("Mistyped options of a node") struct ServeOptionTests {
    @Test(
        "An ambiguous or infinite value is rejected",
        arguments: [
            ["--idle-seconds", "inf"], ["--idle-seconds", "1e30"], ["--max-memory", "1,5G"],
            ["--backup-to", "b", "--backup-retention", "6M"],
        ])
    func oddValueIsRejected(arguments: [String]) {
        #expect(throws: (any Error).self) { try NodeOptions.parse(arguments) }
    }

    @Test("The memory limit never exceeds that of the container or the machine")
    func memoryLimitIsCapped() throws {
        for (size, expected) in [("64M", 64 << 20), ("900T", ProcessMemory().limitBytes)] {
            let settings = try NodeOptions.parse(["--max-memory", size]).node.settings
            #expect(settings.memoryBytesMax == expected)
        }
    }

    @Test("A misspelled variable causes a warning, and the variables of other programs do not")
    func misspelledVariableIsNamed() throws {
        let others = [
            "APUS_DATA", "APUS_NODE", "APUS_PORT", "APUS_SERVICE_HOST", "APUS_ACCESS_TOKEN", "HOME",
        ]
        let environment = Dictionary(uniqueKeysWithValues: (others + ["APUS_BACKUPS_TO"]).map { ($0, "x") })
        #expect(
            try NodeOptions.parse([], environment).warnings
                == ["the environment variable APUS_BACKUPS_TO is ignored; did you mean APUS_BACKUP_TO?"])
    }

    @Test("A missing parent of the data directory is a configuration error", arguments: [false, true])
    func missingParentIsNamed(isMember: Bool) throws {
        let parent = NSTemporaryDirectory() + "apus-\(UUID())"
        let error = #expect(throws: (any Error).self) {
            if isMember {
                _ = try MemberDirectory.open(parent + "/a")
            } else {
                _ = try PartitionStore.open(StoreConfiguration(directory: parent + "/a"))
            }
        }
        let text = "\(try #require(error))"
        #expect(text.contains("\(parent) does not exist"))
        #expect(text.contains("configuration") && !text.contains("disk"))
        try StoreFile.createDirectory(parent + "/")
        try FileManager.default.removeItem(atPath: parent)
    }
}
