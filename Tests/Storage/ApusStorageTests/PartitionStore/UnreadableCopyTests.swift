import Foundation
import Testing

@testable import ApusStorage

@Suite("Old copies that cannot be listed")
struct UnreadableCopyTests {
    @Test("D245: an interrupted copy whose listing fails is reported, and not deleted as empty")
    func failedListingDeletesNothing() throws {
        let directory: String = NSTemporaryDirectory() + "apus-copies-" + UUID().uuidString
        let copy: String = directory + "/set-aside/0001.0000000000000001.new"
        try FileManager.default.createDirectory(atPath: copy, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        // A link to itself cannot be listed, even by root.
        try FileManager.default.createSymbolicLink(atPath: copy + "/parts", withDestinationPath: "parts")
        #expect(throws: StoreError.self) { try OldCopies(directory: directory).removeLeftovers() }
        #expect(StoreFile.exists(copy))
    }
}
