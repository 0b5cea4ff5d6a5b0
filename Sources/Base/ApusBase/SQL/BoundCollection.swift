/// An interpolated collection. It is bound as one JSON text, except in an `IN` list, where each element gets
/// its own parameter.
struct BoundCollection: Hashable, Sendable {
    enum Content: Hashable, Sendable {
        case elements([SQLValue])
        /// The collection cannot be expanded into an `IN` list. The string is the reason for the error
        /// message.
        case unexpandable(String)
        /// The collection is a `[UInt8]`. In an `IN` list, it could mean either one BLOB or a list of
        /// numbers.
        case bytes
    }

    /// The largest number of parameters that common builds of SQLite accept.
    private static let elementsMax = 250_000

    /// The byte offset of the collection's `?` placeholder in the statement.
    var offset = 0
    /// The index of the collection's JSON text in the statement's parameters.
    var parameterIndex = 0
    let content: Content

    init(_ content: Content) { self.content = content }

    /// Extracts the elements of a value that was encoded as `json`. Returns nil if the value is not a
    /// collection, such as a plain struct.
    init?(_ document: any Encodable, json: String) {
        guard let sequence = document as? any Sequence else {
            guard json.utf8.first == UInt8(ascii: "[") else { return nil }
            content = .unexpandable("\(type(of: document)) is not a sequence")
            return
        }
        content = Self.content(of: sequence)
    }

    private static func content(of sequence: some Sequence) -> Content {
        var elements: [SQLValue] = []
        for element in sequence {
            guard elements.count < elementsMax else {
                return .unexpandable("the collection has more than \(elementsMax) elements; use json_each")
            }
            guard let encodable = element as? any Encodable, let value = try? SQLValue(encoding: encodable)
            else { return .unexpandable("\(type(of: element)) cannot be bound as a value") }
            elements.append(value)
        }
        return .elements(elements)
    }
}

/// Rewrites a statement so that each collection in an `IN` list has one parameter for each element.
struct InListExpansion {
    private enum Position {
        /// Inside a list. `isAlone` is true for `IN (?)` and false for `IN (a, ?)`.
        case inList(isAlone: Bool)
        /// Directly after the keyword, as in `IN ?`.
        case afterIn
    }

    private(set) var text: [UInt8] = []
    private(set) var parameters: [SQLValue] = []
    /// The collections outside `IN` lists. They may still be expanded if this SQL is embedded in another
    /// statement.
    private(set) var unexpanded: [BoundCollection] = []
    private(set) var bindingError: String?

    init(of sql: SQL, _ collections: [BoundCollection]) {
        let source = Array(sql.text.utf8)
        let tokens = Array(SQLTokens(source))
        let positions = Self.positions(in: tokens)
        var copied = 0
        var bound = 0
        // The offset of the last comma that was removed along with an empty collection.
        var removedComma = -1
        for var collection in collections {
            text += source[copied..<collection.offset]
            parameters += sql.parameters[bound..<collection.parameterIndex]
            copied = collection.offset
            bound = collection.parameterIndex
            let found = positions[collection.offset]
            guard let found, let elements = elements(of: collection, at: found.position) else {
                collection.offset = text.count
                collection.parameterIndex = parameters.count
                if collection.content != .bytes { unexpanded.append(collection) }
                continue
            }
            let marks = Array(repeating: "?", count: elements.count).joined(separator: ", ")
            if case .afterIn = found.position {
                text += "(\(marks))".utf8
            } else {
                text += marks.utf8
            }
            parameters += elements
            copied = copied + 1
            bound = bound + 1
            guard elements.isEmpty, case .inList = found.position else { continue }
            let before = tokens[found.token - 1]
            let after = tokens[found.token + 1]
            if before.isSQLToken(","), before.startIndex != removedComma {
                text[text.count - (collection.offset - before.startIndex)] = 0x20
            } else if after.isSQLToken(",") {
                copied = after.endIndex
                removedComma = after.startIndex
            }
        }
        text += source[copied...]
        parameters += sql.parameters[bound...]
    }

    private mutating func elements(of collection: BoundCollection, at position: Position) -> [SQLValue]? {
        switch (collection.content, position) {
        case (.elements(let elements), _): return elements
        case (.unexpandable(let reason), _): bindingError = "cannot expand a value into an IN list: \(reason)"
        case (.bytes, .inList(isAlone: false)): break
        case (.bytes, _):
            bindingError = "[UInt8] is ambiguous in an IN list; use Data for one BLOB, or [Int] for numbers"
        }
        return nil
    }

    /// Finds the `?` placeholders that directly follow `IN` or are complete items of an `IN` list. The result
    /// is keyed by byte offset.
    private static func positions(in tokens: [ArraySlice<UInt8>]) -> [Int: (position: Position, token: Int)] {
        func token(_ index: Int, isOneOf texts: String...) -> Bool {
            tokens.indices.contains(index) && texts.contains { tokens[index].isSQLToken($0) }
        }
        var found: [Int: (position: Position, token: Int)] = [:]
        // For each open parenthesis, whether it encloses the items of an IN list.
        var open: [Bool] = []
        for index in tokens.indices {
            if token(index, isOneOf: "(") {
                let isRedundant =
                    open.last == true && token(index - 1, isOneOf: "(") && token(index + 2, isOneOf: ")")
                let isSubquery = token(index + 1, isOneOf: "select", "values", "with")
                open.append((token(index - 1, isOneOf: "in") || isRedundant) && !isSubquery)
            } else if token(index, isOneOf: ")") {
                _ = open.popLast()
            } else if token(index, isOneOf: "?") {
                let offset = tokens[index].startIndex
                if token(index - 1, isOneOf: "in") {
                    found[offset] = (.afterIn, index)
                } else if open.last == true, token(index - 1, isOneOf: "(", ","),
                    token(index + 1, isOneOf: ")", ",")
                {
                    let isAlone = token(index - 1, isOneOf: "(") && token(index + 1, isOneOf: ")")
                    found[offset] = (.inList(isAlone: isAlone), index)
                }
            }
        }
        return found
    }
}
