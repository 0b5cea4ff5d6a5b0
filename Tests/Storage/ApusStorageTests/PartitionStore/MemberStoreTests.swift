import ApusBase
import Foundation
import Testing

@testable import ApusStorage

@Suite struct `Directories of members` {
    static func member(_ cluster: UInt64 = 1, node: UInt64 = 2, store: UInt64 = 3) throws -> StoreIdentity {
        StoreIdentity(
            .member, cluster: ClusterID(high: 0, low: cluster), node: NodeID(rawValue: node),
            store: StoreID(high: 0, low: store), incarnation: Incarnation(rawValue: 0),
            ring: try #require(HashRing(partitionCount: 4, seed: (5, 6))))
    }

    /// Formats a directory and releases its lock.
    static func format(_ path: String, as member: StoreIdentity) throws {
        try StoreFile.createDirectory(path)
        let lock = try DirectoryLock(directory: path)
        try PartitionStore.format(directory: path, as: member, holding: lock)
        lock.release()
    }

    static func open(_ path: String, as member: StoreIdentity) throws(StoreError) -> PartitionStore {
        try PartitionStore.open(StoreConfiguration(directory: path, member: member))
    }

    @Test("R15: an issued incarnation is durable before use and never decreases")
    func issuedIncarnationIsDurableBeforeUseAndNeverDecreases() throws {
        let scratch = Scratch()
        let (path, member) = (scratch.subpath("d"), try Self.member())
        try Self.format(path, as: member)
        var store = try Self.open(path, as: member)
        #expect(store.identity == member)
        try store.recordIncarnation(Incarnation(rawValue: 3))
        #expect(store.identity.incarnation.rawValue == 3)
        // Copy the directory to simulate a crash. The new incarnation number must already be on disk.
        let copy = scratch.copy("d", to: "copy")
        #expect(try PartitionStore.storedIdentity(in: copy)?.incarnation.rawValue == 3)
        for lower in 0...3 as ClosedRange<UInt32> {
            #expect(throws: StoreError.self) {
                try store.recordIncarnation(Incarnation(rawValue: lower))
            }
        }
        try store.close()
        // Opening the store does not increment the incarnation.
        store = try Self.open(path, as: member)
        #expect(store.identity.incarnation.rawValue == 3)
        try store.recordIncarnation(Incarnation(rawValue: 7))
        try store.close()
        #expect(try PartitionStore.storedIdentity(in: path)?.incarnation.rawValue == 7)
    }

    @Test("A single node assigns its own incarnations")
    func singleNodeAssignsItsOwnIncarnations() throws {
        let scratch = Scratch()
        let store = try PartitionStore.open(StoreConfiguration(directory: scratch.subpath("d")))
        #expect(store.identity.role == .alone && store.identity.incarnation.rawValue == 1)
        #expect(throws: StoreError.self) { try store.recordIncarnation(Incarnation(rawValue: 2)) }
        try store.close()
    }

    @Test("R12: a member's directory is never reformatted, even without its identity")
    func membersDirectoryIsNeverReformatted() throws {
        let scratch = Scratch()
        let (path, member) = (scratch.subpath("d"), try Self.member())
        try Self.format(path, as: member)
        try Self.format(path, as: member)
        #expect(throws: StoreError.self) { try Self.format(path, as: try Self.member(store: 9)) }
        try FileManager.default.removeItem(atPath: path + "/identity")
        do throws(StoreError) {
            _ = try Self.open(path, as: member)
            Issue.record("opened without an identity")
        } catch { #expect("\(error)".contains("rebuild it from the other nodes")) }
        // Opening an empty directory as a cluster member must also fail, and must not create an identity
        // file.
        try FileManager.default.createDirectory(
            atPath: scratch.subpath("empty"), withIntermediateDirectories: true)
        #expect(throws: StoreError.self) { _ = try Self.open(scratch.subpath("empty"), as: member) }
        #expect(try PartitionStore.storedIdentity(in: scratch.subpath("empty")) == nil)
    }

    @Test("Another node's directory is rejected with an explanation")
    func anotherNodesDirectoryIsRejectedWithExplanation() throws {
        let scratch = Scratch()
        try PartitionStore.open(StoreConfiguration(directory: scratch.subpath("alone"))).close()
        let member = try Self.member()
        try Self.format(scratch.subpath("member"), as: member)
        func errorMessage(_ open: () throws(StoreError) -> PartitionStore) -> String {
            do throws(StoreError) {
                _ = try open()
                return "opened"
            } catch { return "\(error)" }
        }
        let alone = errorMessage { () throws(StoreError) in
            try Self.open(scratch.subpath("alone"), as: member)
        }
        #expect(alone.contains("a single node") && alone.contains("empty directory"))
        let unasked = errorMessage { () throws(StoreError) in
            try PartitionStore.open(StoreConfiguration(directory: scratch.subpath("member")))
        }
        #expect(unasked.contains("belongs to node 2") && unasked.contains("--mesh"))
        for other in [try Self.member(8), try Self.member(node: 8), try Self.member(store: 8)] {
            let text = errorMessage { () throws(StoreError) in
                try Self.open(scratch.subpath("member"), as: other)
            }
            #expect(text.contains("two data directories were mixed"))
        }
        var ring = member
        ring.ring = try #require(HashRing(partitionCount: 4, seed: (5, 7)))
        let seed = errorMessage { () throws(StoreError) in try Self.open(scratch.subpath("member"), as: ring)
        }
        #expect(seed.contains("hash seed"))
        // The failed attempts did not modify the directories.
        #expect(try PartitionStore.storedIdentity(in: scratch.subpath("alone"))?.incarnation.rawValue == 1)
        try Self.open(scratch.subpath("member"), as: member).close()
    }

    @Test("D30: the store takes over a held lock and releases it on close")
    func storeTakesOverHeldLockAndReleasesItOnClose() throws {
        let scratch = Scratch()
        let (path, member) = (scratch.subpath("d"), try Self.member())
        try Self.format(path, as: member)
        let lock = try DirectoryLock(directory: path)
        let configuration = StoreConfiguration(directory: path, member: member)
        #expect(throws: StoreError.locked(directory: path)) { _ = try PartitionStore.open(configuration) }
        let store = try PartitionStore.open(configuration, holding: lock)
        #expect(throws: StoreError.locked(directory: path)) { _ = try DirectoryLock(directory: path) }
        try store.close()
        _ = try DirectoryLock(directory: path)
    }
}
