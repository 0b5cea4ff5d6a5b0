/// Accessors that read part of a JSON value without decoding the rest. They return `nil` on a type mismatch.
///
/// `members`, `allMembers` and the subscript validate the JSON. The other accessors assume valid JSON without
/// surrounding whitespace, such as the value of a member.
extension Payload {
    private var rootSlice: JSONSlice { JSONSlice(place: bytes.indices) }

    package var string: String? { rootSlice.string(in: bytes.span) }
    /// The value as an array of strings. A single string becomes an array with one element.
    package var strings: [String]? { rootSlice.strings(in: bytes.span) }
    package var integer: UInt64? { rootSlice.integer(in: bytes.span) }
    package var boolean: Bool? { rootSlice.boolean(in: bytes.span) }

    package var elements: [Payload]? {
        (try? JSONScanner.elements(bytes.span, in: bytes.indices))?.map { Payload(Array(bytes[$0])) }
    }

    package func allMembers() throws(JSONError) -> [String: Payload] {
        try JSONSlice.members(of: bytes.span).mapValues { Payload(Array(bytes[$0.range])) }
    }

    /// The object's non-null members by name, or `nil` if the value is not an object.
    package var members: [String: Payload]? { try? allMembers().filter { $0.value != .null } }

    package subscript(name: String) -> Payload? { try? allMembers()[name] }

    /// Returns the object with a member set, or removed if `value` is nil. Other members keep their order.
    package func setting(_ name: String, to value: Payload?) -> Payload {
        var pairs: [(String, (any Encodable)?)] = JSONSlice.orderedMembers(of: bytes.span).map { member in
            let kept: Payload? = member.name == name ? value : Payload(Array(bytes[member.value.range]))
            return (member.name, kept?.verbatim)
        }
        if !pairs.contains(where: { $0.0 == name }) { pairs.append((name, value?.verbatim)) }
        return .object(JSONMembers(pairs: pairs))
    }

    /// Returns the object's members with the given names, in the order of `names`.
    package func members(_ names: [String]) -> JSONMembers {
        let all = try? allMembers()
        return JSONMembers(pairs: names.map { ($0, all?[$0]?.verbatim) })
    }
}

extension Collection {
    /// The collection, or `nil` if it is empty. Use it to omit an empty collection from a document.
    package var nonEmpty: Self? { isEmpty ? nil : self }
}

extension Bool {
    /// `true` if the value is true, and `nil` otherwise. Use it to omit a false flag from a document.
    package var nilIfFalse: Bool? { self ? true : nil }
}

extension Sequence where Element: Encodable {
    /// Returns the longest prefix whose JSON encoding fits in `bytesMax`. The first element is included even
    /// if it exceeds the limit.
    package func prefix(encodedWithin bytesMax: Int) -> [Element] {
        var page: [Element] = []
        var bytes = 0
        for element in self {
            bytes += Payload(encoding: element).bytes.count + 1
            guard bytes <= bytesMax || page.isEmpty else { break }
            page.append(element)
        }
        return page
    }
}
