import ApusBase

/// Collects the Swift declarations of a program's types. Each has the same JSON as the server's type.
struct SwiftTypeTable {
    struct Declaration: Equatable {
        var keyword: String
        var conformances: String
        var body: [String]

        func lines(named name: String) -> [String] {
            SwiftText.block("public \(keyword) \(name): \(conformances)", body)
        }
    }

    /// A type that is not declared yet, because an enum declares the objects of its cases inline.
    private final class Tree {
        let node: TypeNode<Tree>
        let name: String

        init(_ node: TypeNode<Tree>, name: String?) {
            self.node = node
            self.name = name ?? ""
        }

        /// The fields of an object whose fields are all known.
        var wholeFields: [Field]? {
            guard case .object(let fields, isWhole: true) = node else { return nil }
            return fields
        }
    }

    private typealias Field = (name: String, type: Tree, isOptional: Bool)

    private static let untyped: String = "UntypedValue"
    static let conformances: String = "Codable, Hashable, Sendable"
    private static let scalars: [String: String] = [
        "boolean": "Bool", "integer": "Int", "number": "Double", "string": "String", "date-time": "Date",
        "uuid": "UUID", "base64": "Data", "decimal": "Decimal", "float": "Float", "int8": "Int8",
        "int16": "Int16", "int32": "Int32", "int64": "Int64", "int128": "Int128", "uint8": "UInt8",
        "uint16": "UInt16", "uint32": "UInt32", "uint64": "UInt64", "uint128": "UInt128",
    ]
    /// The names that Swift reserves, or that the generated code uses without a module name.
    private static let reservedNames: [String] = [
        "Actors", "Any", "Apus", "Codable", "CodingKey", "CodingKeys", "Hashable", "NoInput",
        "NoOutput", "Protocol", "RawRepresentable", "RemoteOnlyError", "RemoteState", "Self", "Sendable",
        "Action", "StreamAction", "Swift", "Type", untyped,
    ]

    var enums: EnumStyle = .closed
    /// A reserved name has no declaration.
    private var declarations: IdentifierTable<Declaration?> = IdentifierTable()

    init() {
        for name in Self.reservedNames + Self.scalars.values {
            _ = declarations.identifier(name, for: nil, isType: true)
        }
    }

    /// The source of all declarations, with an empty line before each.
    var lines: [String] {
        declarations.entries.flatMap { name, declaration in
            declaration.map { [""] + $0.lines(named: name) } ?? []
        }
    }

    /// Adds a declaration unless it exists, and returns its qualified name.
    mutating func declare(_ name: String, as declaration: Declaration) -> String {
        "Actors." + declarations.identifier(name, for: declaration, isType: true)
    }

    /// Returns the Swift type of a shape.
    mutating func type(of shape: TypeShape, named name: String) -> String {
        type(of: shape.render(named: name, with: Tree.init))
    }

    private mutating func type(of tree: Tree) -> String {
        switch tree.node {
        // A struct would lose the unknown members of an incomplete object.
        case .unknown, .schema, .strings([], _), .object(_, isWhole: false): return Self.untyped
        case .scalar(let type, let format): return Self.scalars[format ?? type] ?? "String"
        case .strings(let texts, let caseNames):
            guard Set(texts).count == texts.count else { return "String" }
            return stringEnum(tree.name, texts, caseNames: caseNames ?? texts)
        case .numbers(let constants):
            let integers = Set(constants.compactMap { Int($0.text) })
            guard integers.count == constants.count else { return "Decimal" }
            let names = SwiftName.distinct(constants.map(\.name))
            if enums == .open {
                return declare(
                    tree.name, as: SwiftOpenEnum(names).withRawValues(constants.map(\.text), of: "Int"))
            }
            return rawEnum(
                tree.name, of: "Int", zip(names, constants).map { "case \($0.escaped) = \($1.text)" })
        case .union(let members):
            if case .scalar("null", _)? = members.last?.node { return optional(members[0]) }
            return enumeration(tree.name, members.flatMap { $0.wholeFields ?? [] })
        case .array(let element, let swiftType): return Self.array(of: type(of: element), swiftType)
        case .map(let value): return "[String: \(type(of: value))]"
        case .pairs(let key, let value): return "[\(pairKey(key)): \(type(of: value))]"
        case .object(let fields, _):
            if tree.name == "Blob", fields.map(\.name).starts(with: ["id", "kind"]) { return "Apus.Blob" }
            return structure(tree.name, fields)
        }
    }

    private mutating func type(of field: Field) -> String {
        field.isOptional ? optional(field.type) : type(of: field.type)
    }

    private mutating func optional(_ tree: Tree) -> String {
        let wrapped = type(of: tree)
        return wrapped.hasSuffix("?") ? wrapped : wrapped + "?"
    }

    /// Wraps a `String` or `Int` key, with which a dictionary would be an object instead of an array.
    private mutating func pairKey(_ tree: Tree) -> String {
        let key = type(of: tree)
        guard key == "String" || key == "Int" else { return key }
        let body = [
            "public var rawValue: \(key)", "public init(rawValue: \(key)) { self.rawValue = rawValue }",
        ]
        let conformances = "RawRepresentable, " + Self.conformances
        return declare(
            key + " key", as: Declaration(keyword: "struct", conformances: conformances, body: body))
    }

    private static func array(of element: String, _ swiftType: String?) -> String {
        // A generated type, or the text of a custom type, need not have the order of the server's type.
        let isOrdered = scalars.values.contains(element) && !["Bool", "Data", "String"].contains(element)
        return switch swiftType {
        case "Swift.Duration": "Swift.Duration"
        case "Swift.Range" where isOrdered: "Swift.Range<\(element)>"
        case "Swift.ClosedRange" where isOrdered: "Swift.ClosedRange<\(element)>"
        default: "[\(element)]"
        }
    }

    private mutating func stringEnum(_ name: String, _ texts: [String], caseNames: [String]) -> String {
        let derived = SwiftName.distinct(texts)
        // Use the server's name where the raw value is not a word.
        let readable = SwiftName.distinct(zip(texts, caseNames).map { TypeShape.isWord($0) ? $0 : $1 })
        if enums == .open {
            return declare(
                name, as: SwiftOpenEnum(readable).withRawValues(derived.map(\.literal), of: "String"))
        }
        // Existing switches use the derived names, so the readable names can only be aliases.
        let taken = Set(derived.map(\.identifier))
        let aliases: [String] = zip(readable, derived).filter { !taken.contains($0.0.identifier) }.map {
            "public static var \($0.escaped): Self { .\($1.escaped) }"
        }
        return rawEnum(name, of: "String", derived.map(\.rawCase) + aliases)
    }

    private mutating func rawEnum(_ name: String, of rawType: String, _ cases: [String]) -> String {
        let conformances = "\(rawType), \(Self.conformances)"
        return declare(name, as: Declaration(keyword: "enum", conformances: conformances, body: cases))
    }

    private mutating func structure(_ name: String, _ fields: [Field]) -> String {
        let names = SwiftName.distinct(fields.map(\.name))
        var body: [String] = []
        var parameters: [String] = []
        for (name, field) in zip(names, fields) {
            let type = type(of: field)
            body.append("public var \(name.escaped): \(type)")
            parameters.append("\(name.escaped): \(type)\(field.isOptional ? " = nil" : "")")
        }
        let assignments = names.map { "self.\($0.identifier) = \($0.escaped)" }
        body += SwiftText.block("public init(\(parameters.joined(separator: ", ")))", assignments)
        body += Self.codingKeys(names)
        var conformances = Self.conformances
        // An app from before open enums may declare this conformance itself, and would stop compiling.
        if enums == .open, fields.contains(where: { $0.name == "id" && !$0.isOptional }) {
            conformances += ", Swift.Identifiable"
        }
        return declare(name, as: Declaration(keyword: "struct", conformances: conformances, body: body))
    }

    private mutating func enumeration(_ name: String, _ cases: [Field]) -> String {
        let payloads = cases.compactMap(\.type.wholeFields)
        guard payloads.count == cases.count else {
            // Swift derives no such coding for an enum. A struct with one property set has the same JSON.
            return structure(name, cases.map { ($0.name, $0.type, isOptional: true) })
        }
        let names = SwiftName.distinct(cases.map(\.name))
        var body: [String] = []
        var described: [SwiftOpenEnum.PayloadCase] = []
        for (name, fields) in zip(names, payloads) {
            let labels = SwiftName.distinct(fields.map(\.name))
            let written: [String] = fields.indices.map {
                fields[$0].name == "_\($0)" ? "" : "\(labels[$0].escaped): "
            }
            let values: [String] = zip(written, fields).map { $0 + type(of: $1) }
            let payload = values.isEmpty ? "" : "(\(values.joined(separator: ", ")))"
            let declaration = "case \(name.escaped)\(payload)"
            body.append(declaration)
            described.append(.init(declaration: declaration, labels: written.map { $0.filter { $0 != "`" } }))
            let prefix = name.identifier.prefix(1).uppercased() + name.identifier.dropFirst()
            body += Self.codingKeys(labels, prefix: prefix)
        }
        body += Self.codingKeys(names)
        if enums == .open {
            return declare(name, as: SwiftOpenEnum(names).withPayloads(described, closed: body))
        }
        return declare(name, as: Declaration(keyword: "enum", conformances: Self.conformances, body: body))
    }

    private static func codingKeys(_ names: [SwiftName], prefix: String = "") -> [String] {
        guard names.contains(where: \.isRenamed) else { return [] }
        return SwiftText.block("private enum \(prefix)CodingKeys: String, CodingKey", names.map(\.rawCase))
    }
}
