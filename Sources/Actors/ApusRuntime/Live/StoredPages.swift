import ApusBase
import ApusStorage
import Synchronization

/// Reads the pages of an actor's database from the partition's state store.
final class StoredPages: PageSource {
    /// The read-ahead cache, whose window doubles while pages are read sequentially.
    private struct ReadAheadCache {
        var nextPage: UInt32 = 0
        var windowSize = 1
        var pages: [UInt32: [UInt8]] = [:]
    }

    private static let readAheadPagesMax = 32

    private let store: any HostStore
    private let partition: PartitionID
    /// The actor's identifier; zero while the actor is being created and has no stored pages.
    private let actor = Atomic<UInt64>(0)
    private let readAhead = Mutex(ReadAheadCache())
    private let totalReadMicros: Atomic<UInt64> = Atomic(0)

    init(_ store: any HostStore, _ partition: PartitionID) {
        self.store = store
        self.partition = partition
    }

    func setActorID(_ actor: ActorID) { self.actor.store(actor.rawValue, ordering: .relaxed) }

    var appliedPosition: LogPosition { store.appliedPosition(of: partition) }

    /// The time for which the database has waited for the state store.
    var readMicros: UInt64 { totalReadMicros.load(ordering: .relaxed) }

    /// Clears the read-ahead cache, because the state store may have changed.
    func resetReadAhead() { readAhead.withLock { $0 = ReadAheadCache() } }

    private var id: ActorID { ActorID(rawValue: actor.load(ordering: .relaxed)) }

    /// The directory for temporary files; nil for a store in memory.
    var scratchDirectory: String? { (store as? any StoreOnDisk)?.base.scratchDirectory }

    /// Returns the marker of an unfinished multi-record change, or nil if there is none.
    func stagingMarker() throws -> StagingMarker? {
        guard id != .partition,
            let body = try store.item(StagingMarker.id, of: id, in: partition, space: .page)
        else { return nil }
        return try StagingMarker.decode(body)
    }

    func items(from: [UInt8], through: [UInt8]) throws -> [(id: [UInt8], body: [UInt8])] {
        try store.items(from: from, through: through, of: id, in: partition, space: .page).map {
            ($0.id, $0.body)
        }
    }

    func pageCount() throws -> UInt32 {
        guard id != .partition else { return 0 }
        let stored = try measuringWaits {
            try store.item(PageItems.countID, of: id, in: partition, space: .page)
        }
        return try PageItems.decodePageCount(stored)
    }

    func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws -> Bool {
        guard id != .partition else { return false }
        let stored = try measuringWaits { try body(of: page) }
        guard let body = stored else { return false }
        return try PageItems.copy(body, ofPage: page, into: bytes)
    }

    private func measuringWaits(_ read: () throws -> [UInt8]?) rethrows -> [UInt8]? {
        let earlierMicros = ReadClock.current.micros
        defer { totalReadMicros.add(ReadClock.current.micros - earlierMicros, ordering: .relaxed) }
        return try read()
    }

    private func body(of page: UInt32) throws -> [UInt8]? {
        try readAhead.withLock { readAhead in
            let isNext = page == readAhead.nextPage
            readAhead.nextPage = page &+ 1
            if let body = readAhead.pages.removeValue(forKey: page) { return body }
            guard isNext else {
                readAhead.windowSize = 1
                readAhead.pages = [:]
                return try store.item(PageItems.id(of: page), of: id, in: partition, space: .page)
            }
            readAhead.windowSize = min(Self.readAheadPagesMax, 2 * readAhead.windowSize)
            let last = page &+ UInt32(readAhead.windowSize - 1)
            let items = try store.items(
                from: PageItems.id(of: page), through: PageItems.id(of: max(page, last)), of: id,
                in: partition, space: .page)
            readAhead.pages = [:]
            var found: [UInt8]?
            for item in items {
                let number = UInt32(clamping: try TurnOperation.itemNumber(item.id))
                if number == page {
                    found = item.body
                } else {
                    readAhead.pages[number] = item.body
                }
            }
            return found
        }
    }
}
