/// The path at which a node lists actors.
package struct ActorsPath: CustomStringConvertible {
    private var kind: String?
    private var statuses: [String]
    private var olderSeconds: UInt32?
    private var fields: String
    private var after: String
    private var limit: Int

    /// - Parameters:
    ///   - fields: names with commas between them; empty: all. Earlier nodes tell all anyway.
    ///   - after: an address as in lists; empty: from the first.
    package init(
        kind: String?, statuses: [String] = [], olderSeconds: UInt32? = nil, fields: String = "",
        after: String = "", limit: Int = 100
    ) {
        (self.kind, self.statuses, self.olderSeconds) = (kind, statuses, olderSeconds)
        (self.fields, self.after, self.limit) = (fields, after, limit)
    }

    package var description: String {
        var path = "/actors?limit=\(limit)"
        if !fields.isEmpty { path += "&fields=\(fields)" }
        if let kind { path += "&kind=\(kind)" }
        for status in statuses { path += "&status=\(status)" }
        if let olderSeconds { path += "&older=\(olderSeconds)s" }
        // An address for a query: its percent signs are escaped once more.
        if !after.isEmpty { path += "&after=\(after.replacing("%", with: "%25"))" }
        return path
    }
}
