import Foundation

/// The additions that a type declares for its derived shape.
package struct TypeHints {
    /// The descriptions of the type's fields.
    package var descriptions: [String: String]
    /// A JSON Schema that replaces the derived shape.
    package var schema: [UInt8]?
    /// Decodes the value at a path in a valid example of the type.
    package var example: (_ path: [String], any Decodable.Type) -> Any?

    package init(
        descriptions: [String: String] = [:], schema: [UInt8]? = nil,
        example: @escaping ([String], any Decodable.Type) -> Any? = { _, _ in nil }
    ) {
        self.descriptions = descriptions
        self.schema = schema
        self.example = example
    }
}

/// Infers the JSON shape of a `Codable` type by recording the calls that it makes to a `ProbingDecoder`. The
/// schema test, OpenAPI, TypeScript, MCP and the tools of agents all use this one description (W85).
///
/// This runs the type's own `init(from:)` with sample strings and numbers that it may not expect.
package final class TypeProbe {
    /// A type's shape and a sample value, which the enclosing type needs to continue decoding.
    struct ProbeResult<Value> {
        var shape: TypeShape
        var value: Value?
    }

    /// The shapes of recursive types, by the number in `TypeShape.reference`.
    package private(set) var definitions: [Int: TypeShape] = [:]
    /// The types with fields that could not be discovered.
    package private(set) var incompleteTypes: [String] = []
    /// The types currently being probed, for detecting recursive types.
    private var enclosingTypes: [ObjectIdentifier] = []
    private var referenceNumbers: [ObjectIdentifier: Int] = [:]
    /// A value of each recursive type, for the fields that refer to it.
    private var recursiveSamples: [ObjectIdentifier: Any] = [:]
    private var referenceCount: Int = 0
    private var completeResults: [ObjectIdentifier: Any] = [:]
    /// The number of decoding attempts that remain. It bounds the work for types that reject every sample.
    private var remainingAttempts: Int = 10_000
    private let hints: (any Any.Type) -> TypeHints?
    /// Whether a type provides defaults for its missing fields. It is set only for `storedShape`.
    private var hasDefaults: ((any Any.Type) -> Bool)?
    private let recordsNames: Bool
    /// Returns a valid value of a type, with which probing continues after that type rejects every sample.
    package var defaultValue: (any Any.Type) -> Any? = { _ in nil }
    /// Valid values of types that reject every sample. The properties of default values add to them.
    private var knownValues: [ObjectIdentifier: Any] = [
        ObjectIdentifier(TimeZone.self): TimeZone.gmt,
        ObjectIdentifier(ActorKey.self): ActorKey(unchecked: ["a"]),
    ]

    package init(recordsNames: Bool = false, hints: @escaping (any Any.Type) -> TypeHints? = { _ in nil }) {
        self.recordsNames = recordsNames
        self.hints = hints
    }

    /// Returns the shape that is used to detect incompatible changes to a stored type.
    ///
    /// Unlike in `shape(of:)`, scalars have their Swift type name, and a field is optional if stored values
    /// may omit it.
    package static func storedShape<Value: Codable>(
        of type: Value.Type, hasDefaults: @escaping (any Any.Type) -> Bool
    ) -> TypeShape {
        let probe = TypeProbe()
        probe.hasDefaults = hasDefaults
        return probe.shape(of: type)
    }

    package static func shape<Value: Codable>(of type: Value.Type) -> TypeShape {
        TypeProbe().shape(of: type)
    }

    /// Returns the type's shape. A type that encodes differently than it decodes is `unknown`.
    package func shape<Value: Codable>(of type: Value.Type) -> TypeShape { inferShape(of: type).shape }

    func inferShape<Value: Decodable>(of type: Value.Type) -> ProbeResult<Value> {
        let id = ObjectIdentifier(type)
        if recordsNames, let scalar = Self.namedScalar(type) { return scalar }
        if let builtIn = Self.builtInTypes[id] {
            let shape: TypeShape = hasDefaults == nil ? builtIn.shape : .formatted("\(type)")
            return ProbeResult(shape: shape, value: builtIn.value as? Value)
        }
        if let container = type as? any ProbedContainer.Type {
            let found = container.inferShape(using: self)
            return ProbeResult(shape: found.shape, value: found.value as? Value)
        }
        if let known = completeResults[id] as? ProbeResult<Value> { return known }
        if enclosingTypes.contains(id) {
            let number = referenceNumbers[id] ?? referenceNumbers.count + 1
            referenceNumbers[id] = number
            referenceCount += 1
            return ProbeResult(
                shape: .reference(number), value: recursiveSamples[id].flatMap { $0 as? Value })
        }
        guard enclosingTypes.count < 32 else { return ProbeResult(shape: .unknown) }
        enclosingTypes.append(id)
        defer { enclosingTypes.removeLast() }
        let earlier = incompleteTypes
        let references = referenceCount
        let hints = hints(type)
        if let value = defaultValue(type) { remember(value) }
        var result = derive(type, hints)
        if let first = result.value, referenceNumbers[id] != nil, incompleteTypes != earlier {
            // Decoding stopped at a recursive field for lack of a value. Repeat it with the first result as
            // that value, to discover the remaining fields.
            recursiveSamples[id] = first
            incompleteTypes = earlier
            result = derive(type, hints)
        }
        result.value = result.value ?? hints?.example([], type).flatMap { $0 as? Value }
        if hasDefaults == nil { result.value = result.value ?? knownValues[id].flatMap { $0 as? Value } }
        if let schema = hints?.schema {
            result.shape = .custom(schema)
            incompleteTypes = earlier
        }
        if recordsNames {
            result.shape = .named(result.shape, String(reflecting: type))
        }
        if let number = referenceNumbers[id] { definitions[number] = result.shape }
        if references == referenceCount, incompleteTypes == earlier { completeResults[id] = result }
        return result
    }

    private func remember(_ value: Any) {
        let id = ObjectIdentifier(type(of: value))
        guard knownValues[id] == nil else { return }
        knownValues[id] = value
        for property in Mirror(reflecting: value).children { remember(property.value) }
    }

    /// Describes the scalars for which clients need more than the JSON type: times, and numbers other
    /// than `Int` and `Double`.
    private static func namedScalar<Value>(_ type: Value.Type) -> ProbeResult<Value>? {
        if type == Timestamp.self {
            return ProbeResult(shape: .formatted("date-time"), value: Timestamp(rawValue: 0) as? Value)
        }
        if type == Duration.self {
            let halves: TypeShape = .array(.named(.integer, "Swift.Int128"))
            return ProbeResult(shape: .named(halves, "Swift.Duration"), value: Duration.zero as? Value)
        }
        guard type != Int.self, type != Double.self, let builtIn = builtInTypes[ObjectIdentifier(type)],
            builtIn.shape == .integer || builtIn.shape == .number
        else { return nil }
        // The module and the runtime name of `Decimal` differ between platforms.
        let name = type == Decimal.self ? "Foundation.Decimal" : String(reflecting: type)
        return ProbeResult(shape: .named(builtIn.shape, name), value: builtIn.value as? Value)
    }

    private func derive<Value: Decodable>(_ type: Value.Type, _ hints: TypeHints?) -> ProbeResult<Value> {
        if let constants = constants(of: type) { return constants }
        var result = enumCases(of: type, hints) ?? sample(type, hints)
        result.shape = finished(result.shape)
        if recordsNames, let range = type as? any ProbedRange.Type {
            result.shape = .array(range.boundShape(using: self))
        }
        if let hasDefaults {
            if hasDefaults(type) { result.shape = result.shape.withDefaults }
        } else if let json = result.value.flatMap({ Self.encoded($0) }), !result.shape.matches(json.value) {
            result.shape = .unknown
        }
        return result
    }

    /// Marks the optional fields of a stored shape.
    func finished(_ shape: TypeShape) -> TypeShape {
        hasDefaults == nil ? shape : shape.withExplicitOptionals
    }

    private static func encoded<Value>(_ value: Value) -> (value: JSONValue, text: String)? {
        let encoder = JSONEncoder()
        encoder.dateEncodingStrategy = .iso8601
        guard let value = value as? any Encodable, let bytes = try? encoder.encode(value),
            let json = try? JSONValue(Array(bytes))
        else { return nil }
        return (json, String(decoding: bytes, as: UTF8.self))
    }

    /// Returns the shape of a type whose values can be listed, if they are all strings or all numbers.
    private func constants<Value>(of type: Value.Type) -> ProbeResult<Value>? {
        func listed<Listed: CaseIterable>(_: Listed.Type) -> [Value] {
            Listed.allCases.prefix(1_001).compactMap { $0 as? Value }
        }
        var values = type is any RawRepresentable.Type ? EnumCases.all(of: type) : nil
        // A stored value need not be in `allCases`.
        if hasDefaults == nil, let iterable = type as? any CaseIterable.Type { values = listed(iterable) }
        if recordsNames, let counts = EnumCases.counts(of: type), let listed = values {
            // A custom `allCases` can omit values that clients receive.
            if counts.withPayload > 0 { return nil }
            if listed.count != counts.empty { values = EnumCases.all(of: type) }
        }
        guard let values, 1...1_000 ~= values.count else { return nil }
        let constants: [TypeShape.Constant] = values.compactMap { value in
            Self.encoded(value).map { TypeShape.Constant(name: "\(value)", value: $0.value, text: $0.text) }
        }
        let texts = constants.compactMap(\.value.string)
        if texts.count == values.count {
            let areWords = texts.allSatisfy(TypeShape.isWord)
            let symbols: TypeShape = .symbols(texts, caseNames: constants.map(\.name))
            return ProbeResult(
                shape: recordsNames && !areWords ? symbols : .literals(texts), value: values.first)
        }
        let areNumbers = constants.count { TypeShape.number.matches($0.value) } == values.count
        return areNumbers ? ProbeResult(shape: .numbers(constants), value: values.first) : nil
    }

    /// Decodes each case of an enum in turn. Returns nil unless the type selects its case by a member's name.
    private func enumCases<Value: Decodable>(of type: Value.Type, _ hints: TypeHints?) -> ProbeResult<Value>?
    {
        guard EnumCases.counts(of: type) != nil else { return nil }
        var cases: [TypeShape.Field] = []
        var first: Value?
        var count = 1
        while cases.count < count {
            let (recorder, value) = decode(type, hints, caseIndex: cases.count)
            guard recorder.hasListedKeys, recorder.fields.count == 1 else { return nil }
            var field = recorder.fields[0]
            if value == nil { incompleteTypes.append("\(type)") }
            if value == nil, case .object(let known, _) = field.shape {
                field.shape = .object(known, isWhole: false)
            }
            cases.append(field)
            first = first ?? value
            count = recorder.keyCount
        }
        return ProbeResult(shape: .cases(cases), value: first)
    }

    private func sample<Value: Decodable>(_ type: Value.Type, _ hints: TypeHints?) -> ProbeResult<Value> {
        let (recorder, value) = decode(type, hints)
        if let value {
            let shape = confirmedShape(recorder.shape, of: value, recorder.sample)
            return ProbeResult(shape: completed(shape, of: value, keyCount: recorder.keyCount), value: value)
        }
        // Decoding has stopped early, so only a struct with a field for each property is known completely.
        let hasAllProperties = EnumCases.propertyCount(ofStruct: type).map { $0 <= recorder.fields.count }
        if recordsNames, hasAllProperties != true { recorder.markIncomplete() }
        if recorder.fields.count < recorder.keyCount {
            incompleteTypes.append("\(type)")
            recorder.markIncomplete()
        }
        return ProbeResult(shape: recorder.shape)
    }

    /// Adds the properties that a type encodes without decoding them, such as `let id = 7`. Marks the shape
    /// as incomplete if other properties are still missing, as when a decoder reads them conditionally.
    private func completed<Value>(_ shape: TypeShape, of value: Value, keyCount: Int) -> TypeShape {
        guard recordsNames, case .object(var fields, isWhole: true) = shape, fields.count < keyCount else {
            return shape
        }
        func fieldShape<Property: Decodable>(_: Property) -> TypeShape { inferShape(of: Property.self).shape }
        let json = Self.encoded(value)?.value
        let properties = Mirror(reflecting: value).children
        for case (let name?, let property as any Decodable) in properties where json?[name] != nil {
            guard !fields.contains(where: { $0.name == name }) else { continue }
            fields.append(.init(name: name, shape: fieldShape(property), isOptional: true))
        }
        return .object(fields, isWhole: fields.count >= min(keyCount, properties.count))
    }

    /// Tries each sample until the type decodes. If none does, returns the attempt that found most fields.
    private func decode<Value: Decodable>(
        _ type: Value.Type, _ hints: TypeHints?, caseIndex: Int? = nil
    ) -> (recorder: ShapeRecorder, value: Value?) {
        var best: ShapeRecorder?
        for sample in ProbeSample.all where remainingAttempts > 0 {
            remainingAttempts -= 1
            let recorder = ShapeRecorder(self, sample, hints)
            recorder.caseIndex = caseIndex
            if let value = try? Value(from: ProbingDecoder(recorder: recorder, depth: 0)) {
                return (recorder, value)
            }
            if recorder.fields.count > best?.fields.count ?? -1 { best = recorder }
            // If the type never read a sample value, it would fail in the same way for every other sample.
            guard recorder.usedSample else { break }
        }
        return (best ?? ShapeRecorder(self, ProbeSample.all[0]), nil)
    }

    /// Returns `shape`, or `unknown` if the type may also decode from other shapes. For example, a custom
    /// decoder may accept both strings and numbers, or choose its fields based on another field.
    private func confirmedShape<Value: Decodable>(
        _ shape: TypeShape, of value: Value, _ sample: ProbeSample
    ) -> TypeShape {
        let mirror = Mirror(reflecting: value)
        switch shape {
        // An empty struct makes no decoding calls, so its shape was not recorded. It is an empty object.
        case .unknown where mirror.displayStyle == .struct && mirror.children.isEmpty:
            return .object([], isWhole: true)
        case .object(let fields, isWhole: true):
            let isSimple = mirror.displayStyle != .enum && fields.count <= mirror.children.count
            return isSimple || mirror.superclassMirror != nil ? shape : .unknown
        default:
            // Decode again and reject `shape`, to detect whether the type accepts another shape too.
            let recorder = ShapeRecorder(self, sample, rejecting: shape)
            let other = try? Value(from: ProbingDecoder(recorder: recorder, depth: 0))
            return other == nil || recorder.shape == shape ? shape : .unknown
        }
    }

    /// The shapes and sample values of standard library and Foundation types.
    private static let builtInTypes: [ObjectIdentifier: (shape: TypeShape, value: any Sendable)] = {
        func entry<Value: Sendable>(
            _ shape: TypeShape, _ value: Value
        ) -> (
            ObjectIdentifier, (shape: TypeShape, value: any Sendable)
        ) { (ObjectIdentifier(Value.self), (shape, value)) }
        let entries = [
            entry(.boolean, false), entry(.string, ""), entry(.string, URL(filePath: "/")),
            entry(.formatted("uuid"), UUID()), entry(.described(.string, "Base64"), Data()),
            entry(.formatted("date-time"), Date(timeIntervalSince1970: 0)),
            entry(.number, Decimal(0)), entry(.number, 0.0 as Double), entry(.number, 0 as Float),
            entry(.integer, 0 as Int), entry(.integer, 0 as Int8), entry(.integer, 0 as Int16),
            entry(.integer, 0 as Int32), entry(.integer, 0 as Int64), entry(.integer, 0 as UInt),
            entry(.integer, 0 as UInt8), entry(.integer, 0 as UInt16), entry(.integer, 0 as UInt32),
            entry(.integer, 0 as UInt64), entry(.integer, 0 as Int128), entry(.integer, 0 as UInt128),
        ]
        return Dictionary(entries, uniquingKeysWith: { first, _ in first })
    }()
}

/// A sample string and integer to return to a type that is being probed.
struct ProbeSample: Sendable {
    var text: String
    var number: Int

    static let all: [ProbeSample] = [
        ProbeSample(text: "", number: 0), ProbeSample(text: "a", number: 1),
        ProbeSample(text: "1", number: 2),
        ProbeSample(text: "2000-01-01T00:00:00Z", number: 10),
        ProbeSample(text: "a@example.org", number: 100),
        ProbeSample(text: "https://example.org/", number: -1),
    ]
}

/// An optional or a collection, whose shape follows from its element type.
private protocol ProbedContainer {
    static func inferShape(using probe: TypeProbe) -> (shape: TypeShape, value: Any)
}

extension Optional: ProbedContainer where Wrapped: Decodable {
    fileprivate static func inferShape(using probe: TypeProbe) -> (shape: TypeShape, value: Any) {
        (.optional(probe.inferShape(of: Wrapped.self).shape), Self.none as Any)
    }
}

extension Array: ProbedContainer where Element: Decodable {
    fileprivate static func inferShape(using probe: TypeProbe) -> (shape: TypeShape, value: Any) {
        (.array(probe.inferShape(of: Element.self).shape), [Element]())
    }
}

extension Set: ProbedContainer where Element: Decodable {
    fileprivate static func inferShape(using probe: TypeProbe) -> (shape: TypeShape, value: Any) {
        (.array(probe.inferShape(of: Element.self).shape), Set<Element>())
    }
}

extension Dictionary: ProbedContainer where Key: Decodable, Value: Decodable {
    fileprivate static func inferShape(using probe: TypeProbe) -> (shape: TypeShape, value: Any) {
        // `Codable` encodes a dictionary as an object only for these key types. Otherwise it uses an array of
        // alternating keys and values.
        let isObject =
            Key.self == String.self || Key.self == Int.self || Key.self is any CodingKeyRepresentable.Type
        let value = probe.inferShape(of: Value.self).shape
        return (
            isObject ? .map(value) : .pairs(key: probe.inferShape(of: Key.self).shape, value: value), Self()
        )
    }
}

/// A range, which is encoded as an array of its bounds.
private protocol ProbedRange {
    static func boundShape(using probe: TypeProbe) -> TypeShape
}

extension Range: ProbedRange where Bound: Decodable {
    fileprivate static func boundShape(using probe: TypeProbe) -> TypeShape {
        probe.inferShape(of: Bound.self).shape
    }
}

extension ClosedRange: ProbedRange where Bound: Decodable {
    fileprivate static func boundShape(using probe: TypeProbe) -> TypeShape {
        probe.inferShape(of: Bound.self).shape
    }
}

extension TypeShape {
    private func mappingFields(_ change: (Field) -> Field) -> TypeShape {
        guard case .object(let fields, isWhole: true) = self else { return self }
        return .object(fields.map(change), isWhole: true)
    }

    /// The shape with each optional field's type wrapped in `.optional`. This distinguishes optional fields
    /// from fields that have a default value.
    fileprivate var withExplicitOptionals: TypeShape {
        mappingFields {
            $0.isOptional ? Field(name: $0.name, shape: .optional($0.shape), isOptional: true) : $0
        }
    }

    /// Allows every field to be absent, including the fields of nested objects.
    fileprivate var withDefaults: TypeShape {
        mappingFields { Field(name: $0.name, shape: $0.shape.withDefaults, isOptional: true) }
    }
}
