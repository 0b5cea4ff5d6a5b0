/// One page of the items of a paged `forEach`.
public struct ItemPage<Item: Codable & Sendable, Cursor: Codable & Sendable>: Codable, Sendable {
    /// The items of this page. A page may be empty.
    public var items: [Item]
    /// The cursor of the next page, or `nil` if this page is the last.
    public var next: Cursor?

    /// Creates a page from its items and the cursor of the next page.
    public init(_ items: [Item], next: Cursor?) {
        self.items = items
        self.next = next
    }
}
