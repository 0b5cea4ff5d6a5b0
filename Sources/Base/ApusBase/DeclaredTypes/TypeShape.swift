/// The JSON structure of a Swift type, as far as it can be inferred.
package indirect enum TypeShape: Hashable, Sendable {
    /// A member of an object.
    package struct Field: Hashable, Sendable {
        package var name: String
        package var shape: TypeShape
        /// Whether the field may be absent.
        package var isOptional: Bool

        package init(name: String, shape: TypeShape, isOptional: Bool = false) {
            self.name = name
            self.shape = shape
            self.isOptional = isOptional
        }
    }

    /// An enum case that is encoded as a number.
    package struct Constant: Hashable, Sendable {
        package var name: String
        package var value: JSONValue
        /// The number as JSON text.
        package var text: String
    }

    /// The shape could not be inferred, so any JSON is allowed.
    case unknown
    case boolean
    case integer
    case number
    case string
    /// A string in a JSON Schema format, such as `date-time` or `uuid`.
    case formatted(String)
    /// One of a fixed set of strings.
    case literals([String])
    /// Like `literals`, with the name of each Swift case. A probe produces it only with `recordsNames`, for
    /// strings from which no identifier can be derived.
    case symbols([String], caseNames: [String])
    /// One of a fixed set of numbers.
    case numbers([Constant])
    /// An enum that is encoded as an object with one member, which is named after the case.
    case cases([Field])
    case array(TypeShape)
    /// A dictionary that is encoded as an array of alternating keys and values.
    case pairs(key: TypeShape, value: TypeShape)
    /// A dictionary with arbitrary keys.
    case map(TypeShape)
    case optional(TypeShape)
    /// An object with named fields. `isWhole` is false if it may have additional fields.
    case object([Field], isWhole: Bool)
    /// A recursive use of an enclosing type, whose shape is in `TypeProbe.definitions`.
    case reference(Int)
    /// A shape with a description for people and models.
    case described(TypeShape, String)
    /// A shape with the qualified name of its Swift type. A probe produces it only with `recordsNames`.
    case named(TypeShape, String)
    /// A JSON Schema that the type declares itself.
    case custom([UInt8])

    /// Whether a readable identifier can be derived from an enum's raw value.
    package static func isWord(_ text: String) -> Bool {
        text.first?.isLetter == true && text.allSatisfy(\.isASCII)
    }

    /// Whether generated types can say nothing about the value.
    package var isUntyped: Bool {
        switch self {
        case .unknown, .reference: true
        case .named(let shape, _): shape.isUntyped
        default: false
        }
    }

    /// Whether the value matches this shape.
    package func matches(_ json: JSONValue) -> Bool {
        switch (self, json) {
        case (.unknown, _), (.optional, .null), (.boolean, .boolean), (.number, .number), (.string, .string):
            true
        case (.formatted, .string), (.reference, _), (.custom, _): true
        case (.described(let shape, _), _), (.named(let shape, _), _): shape.matches(json)
        case (.numbers(let constants), _): constants.contains { $0.value == json }
        case (.cases(let cases), _): cases.contains { TypeShape.object([$0], isWhole: true).matches(json) }
        case (.pairs(let key, let value), .array(let elements)):
            elements.enumerated().allSatisfy { ($0.isMultiple(of: 2) ? key : value).matches($1) }
        case (.integer, .integer), (.integer, .large), (.number, .integer), (.number, .large): true
        case (.integer, .number(let value)): value.rounded() == value
        case (.literals(let texts), .string(let text)), (.symbols(let texts, _), .string(let text)):
            texts.contains(text)
        case (.optional(let shape), _): shape.matches(json)
        case (.array(let shape), .array(let elements)): elements.allSatisfy(shape.matches)
        case (.map(let shape), .object(let members)): members.values.allSatisfy(shape.matches)
        case (.object(let fields, let isWhole), .object(let members)):
            fields.allSatisfy { field in
                guard let member = members[field.name] else { return field.isOptional }
                let isAllowedNull = field.isOptional && member == .null
                return isAllowedNull || field.shape.matches(member)
            } && (!isWhole || members.keys.allSatisfy { name in fields.contains { $0.name == name } })
        default: false
        }
    }
}
