/// Writes a Swift enum with one more case, which keeps a value that a later release of the server has added.
struct SwiftOpenEnum {
    struct PayloadCase {
        var declaration: String
        /// The text before each argument: a label with its colon, or nothing.
        var labels: [String]
    }

    private let names: [SwiftName]
    private let fallback: String

    init(_ names: [SwiftName]) {
        self.names = names
        fallback = SwiftName.distinct(names.map(\.identifier) + ["unrecognized"])[names.count].identifier
    }

    /// Declares an enum that takes its coding from `RawRepresentable`.
    func withRawValues(_ literals: [String], of type: String) -> SwiftTypeTable.Declaration {
        let reads: [String] = zip(names, literals).map { "case \($1): self = .\($0.escaped)" }
        let writes: [String] = zip(names, literals).map { "case .\($0.escaped): \($1)" }
        var body: [String] = names.map { "case \($0.escaped)" } + ["case \(fallback)(\(type))"]
        body += SwiftText.block(
            "public init(rawValue: \(type))",
            SwiftText.block("switch rawValue", reads + ["default: self = .\(fallback)(rawValue)"]))
        body += SwiftText.block(
            "public var rawValue: \(type)",
            SwiftText.block("switch self", writes + ["case .\(fallback)(let value): value"]))
        return .init(
            keyword: "enum", conformances: "RawRepresentable, " + SwiftTypeTable.conformances, body: body)
    }

    /// Declares an enum that codes its known cases through a nested enum, whose body is `closed`.
    func withPayloads(_ cases: [PayloadCase], closed: [String]) -> SwiftTypeTable.Declaration {
        var reads: [String] = []
        var writes: [String] = []
        for (name, labels) in zip(names, cases.map(\.labels)) {
            let pattern = Self.use(of: name, labels.indices.map { "let v\($0)" })
            let value = Self.use(of: name, labels.indices.map { "\(labels[$0])v\($0)" })
            reads.append("case \(pattern): self = \(value)")
            writes.append("case \(pattern): try Known\(value).encode(to: encoder)")
        }
        writes.append("case .\(fallback)(let value): try value.encode(to: encoder)")
        var decoding: [String] = [
            "let members = try [String: UntypedValue](from: decoder)",
            "let names: [String] = [\(names.map(\.literal).joined(separator: ", "))]",
        ]
        decoding += SwiftText.block(
            "guard names.contains(where: { members[$0] != nil }) else",
            ["self = .\(fallback)(.object(members))", "return"])
        decoding += SwiftText.block("switch try Known(from: decoder)", reads)
        var body: [String] = cases.map(\.declaration) + ["case \(fallback)(UntypedValue)"]
        body += SwiftText.block("private enum Known: Codable, Sendable", closed)
        body += SwiftText.block("public init(from decoder: any Swift.Decoder) throws", decoding)
        body += SwiftText.block(
            "public func encode(to encoder: any Swift.Encoder) throws", SwiftText.block("switch self", writes)
        )
        return .init(keyword: "enum", conformances: SwiftTypeTable.conformances, body: body)
    }

    private static func use(of name: SwiftName, _ arguments: [String]) -> String {
        arguments.isEmpty ? ".\(name.escaped)" : ".\(name.escaped)(\(arguments.joined(separator: ", ")))"
    }
}
