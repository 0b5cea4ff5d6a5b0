/// Maps an actor's database to items in the `.page` space. Item 0 stores the page count, and item n stores
/// page n.
///
/// Changes are applied in memory, in order. `operations` returns their combined effect on the stored items.
package final class PageItems: PageStore {
    private let read: (_ id: [UInt8]) throws -> [UInt8]?
    private let storedCount: UInt32
    private var count: UInt32
    /// The smallest page count since initialization. Stored pages beyond it have been truncated.
    private var lowestPageCount: UInt32
    private var writtenPages: [UInt32: [UInt8]] = [:]

    /// Loads the page count. `read` returns the body of a stored `.page` item, or nil if it does not exist.
    init(read: @escaping (_ id: [UInt8]) throws -> [UInt8]?) throws {
        self.read = read
        storedCount = try Self.decodePageCount(read(Self.countID))
        count = storedCount
        lowestPageCount = storedCount
    }

    package static let countID: [UInt8] = TurnOperation.itemID(0)
    package static func id(of page: UInt32) -> [UInt8] { TurnOperation.itemID(UInt64(page)) }
    /// The item ID of the highest possible page.
    package static let lastID: [UInt8] = id(of: .max)

    /// Converts an inclusive range of item IDs to page numbers. IDs are zero-padded or truncated to eight
    /// bytes.
    package static func pages(from: [UInt8], through: [UInt8]) -> ClosedRange<UInt32> {
        func number(_ id: [UInt8]) -> UInt32 {
            let digits = id.prefix(8) + [UInt8](repeating: 0, count: max(0, 8 - id.count))
            return UInt32(clamping: digits.reduce(0 as UInt64) { $0 << 8 | UInt64($1) })
        }
        let first = number(from)
        return first...max(first, number(through))
    }

    /// Decodes the page count from the body of item 0.
    package static func decodePageCount(_ body: [UInt8]?) throws(WireError) -> UInt32 {
        guard let body else { return 0 }
        guard let count = UInt32(exactly: try TurnOperation.itemNumber(body)) else {
            throw .invalid("a database has at most 2^32 pages")
        }
        return count
    }

    package func pageCount() -> UInt32 { count }

    package func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws -> Bool {
        if let body = writtenPages[page] { return try Self.copy(body, ofPage: page, into: bytes) }
        guard page <= lowestPageCount, let body = try read(Self.id(of: page)) else { return false }
        return try Self.copy(body, ofPage: page, into: bytes)
    }

    /// Copies a page item into `bytes`. Always returns true, for use as the result of `readPage`.
    package static func copy(
        _ body: [UInt8], ofPage page: UInt32, into bytes: UnsafeMutableRawBufferPointer
    ) throws(WireError) -> Bool {
        guard body.count == PageDelta.pageBytes else {
            throw .invalid("page \(page) has \(body.count) bytes")
        }
        bytes.copyBytes(from: body)
        return true
    }

    package func writePage(_ page: UInt32, _ bytes: [UInt8]) { writtenPages[page] = bytes }

    package func setPageCount(_ count: UInt32) {
        if count < self.count { writtenPages = writtenPages.filter { $0.key <= count } }
        self.count = count
        lowestPageCount = min(lowestPageCount, count)
    }

    /// Converts the encoded changes of one database to operations on its stored items.
    package static func operations(
        for changes: [[UInt8]], read: @escaping (_ id: [UInt8]) throws -> [UInt8]?
    ) throws -> [TurnOperation] {
        let pages = try PageItems(read: read)
        for bytes in changes {
            var reader = ByteReader(bytes)
            try DatabaseChange(from: &reader).apply(to: pages)
        }
        return pages.operations
    }

    /// The operations that bring the stored items up to date.
    var operations: [TurnOperation] {
        var operations: [TurnOperation] = []
        if lowestPageCount < storedCount {
            operations.append(
                .deleteRange(.page, from: Self.id(of: lowestPageCount + 1), through: Self.id(of: storedCount))
            )
        }
        for (page, bytes) in writtenPages.sorted(by: { $0.key < $1.key }) {
            operations.append(.put(.page, id: Self.id(of: page), bytes))
        }
        if count != storedCount {
            operations.append(
                count == 0
                    ? .delete(.page, id: Self.countID)
                    : .put(.page, id: Self.countID, TurnOperation.itemID(UInt64(count))))
        }
        return operations
    }
}
