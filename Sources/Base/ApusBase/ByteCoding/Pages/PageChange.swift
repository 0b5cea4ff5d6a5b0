/// A change to one database page, with hashes that verify the page before and after it is applied.
package struct PageChange: Hashable, Sendable {
    /// The page number, starting at 1 as in SQLite.
    package let page: UInt32
    /// The hash of the old page. A missing page is treated as all zeros.
    package let hashBefore: UInt64
    package let hashAfter: UInt64
    package let delta: PageDelta

    /// The contents of a page that was never written.
    package static let zeros = [UInt8](repeating: 0, count: PageDelta.pageBytes)

    /// Computes the change from `old` to `new`, or returns nil if they are equal. Pass the hash of `old` as
    /// `hashed` to avoid recomputing it.
    package init?(page: UInt32, from old: [UInt8], hashed: UInt64? = nil, to new: [UInt8]) {
        guard let delta = PageDelta(from: old, to: new) else { return nil }
        self.init(
            page: page, hashBefore: hashed ?? XXH64.hash(old), hashAfter: XXH64.hash(new), delta: delta)
    }

    package init(page: UInt32, hashBefore: UInt64, hashAfter: UInt64, delta: PageDelta) {
        self.page = page
        self.hashBefore = hashBefore
        self.hashAfter = hashAfter
        self.delta = delta
    }

    /// Returns the page with the change applied.
    /// - Parameter old: The old page, or nil if it did not exist.
    /// - Throws: A `PageChangeError` if the old or the new page does not match its hash.
    package func applied(to old: [UInt8]?) throws(PageChangeError) -> [UInt8] {
        var bytes = old ?? Self.zeros
        guard bytes.count == PageDelta.pageBytes, XXH64.hash(bytes) == hashBefore else {
            throw .oldHashMismatch(page)
        }
        do {
            try delta.apply(to: &bytes)
        } catch {
            throw .newHashMismatch(page)
        }
        guard XXH64.hash(bytes) == hashAfter else { throw .newHashMismatch(page) }
        return bytes
    }
}

/// A page hash mismatch: the page or the change is corrupt, or a commit is missing.
package enum PageChangeError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The old page does not match `hashBefore`.
    case oldHashMismatch(UInt32)
    /// The delta is invalid, or the resulting page does not match `hashAfter`.
    case newHashMismatch(UInt32)

    package var description: String {
        switch self {
        case .oldHashMismatch(let page): "database page \(page) differs from the page that the commit changed"
        case .newHashMismatch(let page):
            "applying the change to page \(page) does not reproduce the committed page"
        }
    }
}
