import ApusBase
import ApusProtocol

/// One level of a type, whose nested types are already rendered in the target language.
enum TypeNode<Rendered> {
    case unknown
    /// A scalar or `null`, with the type name and the format that it has in JSON Schema.
    case scalar(String, format: String? = nil)
    /// `caseNames` has the name of each Swift case if the strings are not words.
    case strings([String], caseNames: [String]? = nil)
    case numbers([TypeShape.Constant])
    case union([Rendered])
    /// `swiftType` is the name of a standard type that is encoded as this array, such as `Swift.Range`.
    case array(Rendered, swiftType: String? = nil)
    /// An array of alternating keys and values.
    case pairs(key: Rendered, value: Rendered)
    case map(Rendered)
    case object([(name: String, type: Rendered, isOptional: Bool)], isWhole: Bool)
    case schema([UInt8])
}

/// How generated enums treat a case that the server adds later.
package enum EnumStyle: Sendable {
    /// An unknown case is an error.
    case closed
    /// An unknown case keeps its value.
    case open
}

extension TypeShape {
    /// The formats of Swift's number types. A number without a format is an `Int` or a `Double`.
    private static let numberFormats: [String: String] = [
        "Swift.Int8": "int8", "Swift.Int16": "int16", "Swift.Int32": "int32", "Swift.Int64": "int64",
        "Swift.UInt8": "uint8", "Swift.UInt16": "uint16", "Swift.UInt32": "uint32", "Swift.UInt64": "uint64",
        "Swift.UInt": "uint64", "Swift.Int128": "int128", "Swift.UInt128": "uint128", "Swift.Float": "float",
        "Foundation.Decimal": "decimal",
    ]

    /// Renders the shape from its leaves to its root. All generators share this traversal.
    ///
    /// `write` receives a name for each object, dictionary and enum. It is the name of the Swift type if that
    /// is known, and otherwise `name` followed by the path of the member.
    func render<Text>(named name: String, with write: (TypeNode<Text>, String?) -> Text) -> Text {
        func nested(_ shape: TypeShape, _ suffix: String = "") -> Text {
            shape.render(named: "\(name) \(suffix)", with: write)
        }
        func object(_ fields: [Field], isWhole: Bool = true, named name: String) -> Text {
            let members: [(String, Text, Bool)] = fields.map {
                ($0.name, nested($0.isOptional ? .optional($0.shape) : $0.shape, $0.name), $0.isOptional)
            }
            return write(.object(members, isWhole: isWhole), name)
        }
        return switch self {
        case .unknown, .reference: write(.unknown, nil)
        case .optional(let wrapped) where wrapped.isUntyped: write(.unknown, nil)
        case .named(.array(let element), let type) where type.hasPrefix("Swift."):
            write(.array(nested(element, "item"), swiftType: String(type.prefix { $0 != "<" })), nil)
        case .named(.integer, let type): write(.scalar("integer", format: Self.numberFormats[type]), nil)
        case .named(.number, let type): write(.scalar("number", format: Self.numberFormats[type]), nil)
        case .named(let shape, let type): shape.render(named: Self.withoutModules(type), with: write)
        case .described(.string, "Base64"): write(.scalar("string", format: "base64"), nil)
        case .described(let shape, _): nested(shape)
        case .custom(let schema): write(.schema(schema), nil)
        case .boolean, .integer, .number, .string: write(.scalar("\(self)"), nil)
        case .formatted(let format): write(.scalar("string", format: format), nil)
        case .literals(let texts): write(.strings(texts), name)
        case .symbols(let texts, let names): write(.strings(texts, caseNames: names), name)
        case .numbers(let constants): write(.numbers(constants), name)
        case .optional(let wrapped): write(.union([nested(wrapped), write(.scalar("null"), nil)]), nil)
        case .array(let element): write(.array(nested(element, "item")), nil)
        case .map(let value): write(.map(nested(value, "value")), name)
        case .pairs(let key, let value):
            write(.pairs(key: nested(key, "key"), value: nested(value, "value")), nil)
        case .object(let fields, let isWhole): object(fields, isWhole: isWhole, named: name)
        case .cases(let all): write(.union(all.map { object([$0], named: "\(name) \($0.name) case") }), name)
        }
    }

    /// Reduces `Shop.(unknown context at $1f).Page<Shop.Order.Item>` to `Page Order Item`.
    static func withoutModules(_ type: String) -> String {
        type.split { "<,".contains($0) }.flatMap { $0.split(separator: ".").dropFirst() }
            .filter { !$0.hasPrefix("(") }.joined(separator: " ")
    }
}

extension String {
    /// The text as a literal of TypeScript and Python. Older TypeScript ends a line at U+2028 and U+2029.
    var sourceLiteral: String {
        let json: String = Payload(encoding: self).text
        return json.replacing("\u{2028}", with: "\\u2028").replacing("\u{2029}", with: "\\u2029")
    }
}
