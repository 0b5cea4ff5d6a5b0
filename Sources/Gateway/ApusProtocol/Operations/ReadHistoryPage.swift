import ApusBase

/// Reads a history or a saved run in pages, which all show the run as it was at the first page.
///
/// A node of an earlier release ignores `paged`, and returns the whole document as one page.
package struct ReadHistoryPage: ReadOperation {
    package enum Subject: Sendable { case current, previous, savedRun }

    package static let limitMax: Int = 1_000

    package static let definition: OperationDefinition = .init(
        "history-page", "GET /history?paged=true", "Read a history or an exported run in pages",
        example: #"{"limit":100}"#, reply: .verbatim
    ) {
        let subject: Subject =
            switch (try $0.string("run"), try $0.string("form")) {
            case (nil, nil): .current
            case ("previous", nil): .previous
            case (nil, "stored"): .savedRun
            default: throw ActorError.badRequest("expected either run=previous or form=stored")
            }
        let limit = try $0.integer("limit", in: 1...UInt64(limitMax))
        return .read(Self(subject, after: try $0.string("after"), limit: limit.map { Int($0) } ?? limitMax))
    }

    package typealias Output = JSONValue

    package let subject: Subject
    /// The `next` member of the previous page.
    package let after: String?
    package let limit: Int

    package init(_ subject: Subject, after: String? = nil, limit: Int = limitMax) {
        self.subject = subject
        self.after = after
        self.limit = limit
    }

    package func encode(to encoder: any Encoder) {
        let members: JSONMembers = [
            "run": subject == .previous ? "previous" : nil, "form": subject == .savedRun ? "stored" : nil,
            "after": after, "limit": limit,
        ]
        members.encode(to: encoder)
    }
}

extension ReadHistoryPage.Subject {
    /// The operation that reads the whole document at once.
    package var unpagedOperation: ActorRequest.Operation {
        switch self {
        case .current: .history
        case .previous: .read(ReadPreviousHistory())
        case .savedRun: .read(ReadSavedRun())
        }
    }

    package init?(unpaged operation: ActorRequest.Operation) {
        switch operation {
        case .history: self = .current
        case .read(let read) where read is ReadPreviousHistory: self = .previous
        case .read(let read) where read is ReadSavedRun: self = .savedRun
        default: return nil
        }
    }
}

/// Joins the pages of `ReadHistoryPage` into the document that the unpaged operation returns.
package struct HistoryPages: Sendable {
    private var onlyPage: Payload?
    package private(set) var byteCount: Int = 0
    /// The pieces of each member. Only lists appear in more than one page.
    private var pieces: [String: [Payload]] = [:]

    package init() {}

    /// Adds a page, and returns the cursor of the next page, if there is one.
    package mutating func append(_ page: Payload) -> String? {
        var members = page.members ?? [:]
        let next = members.removeValue(forKey: "next")?.string
        if byteCount == 0, next == nil { onlyPage = page }
        byteCount += page.bytes.count
        for (name, value) in members { pieces[name, default: []].append(value) }
        return next
    }

    package var document: Payload {
        if let onlyPage { return onlyPage }
        let members = pieces.sorted { $0.key < $1.key }
        return .object(JSONMembers(pairs: members.map { ($0.key, Self.join($0.value).verbatim) }))
    }

    private static func join(_ lists: [Payload]) -> Payload {
        guard lists.count > 1 else { return lists[0] }
        var json: [UInt8] = [UInt8(ascii: "[")]
        for elements in lists.map({ $0.bytes.dropFirst().dropLast() }) where !elements.isEmpty {
            if json.count > 1 { json.append(UInt8(ascii: ",")) }
            json += elements
        }
        json.append(UInt8(ascii: "]"))
        return Payload(json)
    }
}
