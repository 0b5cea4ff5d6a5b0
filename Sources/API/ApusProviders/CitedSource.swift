import ApusModels

/// A web page or a document that a model cites.
public struct CitedSource: Hashable, Sendable, Codable {
    /// The HTTP or HTTPS address of a page, or `nil` for a document.
    public var url: String?
    /// The title of the page, or the name of the document.
    public var title: String?

    fileprivate init?(_ citation: RawJSON) {
        let fields = (citation["url_citation"] ?? citation).fields
        let address = (fields["url"] ?? fields["source"] ?? citation).nonEmptyString
        // Clients render the address as a link, so other schemes are unsafe.
        let isLink = ["http://", "https://"].contains { address?.lowercased().hasPrefix($0) == true }
        url = isLink ? address : nil
        title = ["title", "document_title", "filename"].compactMap { fields[$0]?.nonEmptyString }.first
        if url == nil, title == nil { return nil }
    }
}

extension ChatMessage {
    /// The distinct sources that a response of a built-in provider cites, in order.
    public var citedSources: [CitedSource] {
        var seen: Set<CitedSource> = []
        let citations = parts.flatMap { part -> [RawJSON] in
            guard case .opaque(let fields) = part else { return [] }
            return (fields.json["annotations"] ?? fields.json["citations"])?.elements ?? []
        }
        return citations.compactMap { CitedSource($0) }.filter { seen.insert($0).inserted }
    }
}
