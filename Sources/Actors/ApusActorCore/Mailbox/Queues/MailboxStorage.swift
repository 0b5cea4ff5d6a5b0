import ApusBase

/// Gives a mailbox read access to its actor's items in the state store.
package protocol MailboxStorage: Sendable {
    /// Returns up to `limit` items in order, starting at the identifier `first`.
    func page(from first: [UInt8], limit: Int, in space: ItemSpace) throws -> [PagedItems.Item]
    func body(of id: [UInt8], in space: ItemSpace) throws -> [UInt8]?
    /// Reports a failed read. The mailbox's results are incomplete from then on, so its owner must neither
    /// store nor publish them.
    func didFail(with error: any Error)
}
