#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Infers the JSON shape of a `Codable` type by recording the calls that it makes to a `ProbingDecoder`.
///
/// This runs the type's own `init(from:)` with sample strings and numbers that it may not expect.
package struct TypeProbe {
    /// A type's shape and a sample value, which the enclosing type needs to continue decoding.
    struct ProbeResult<Value> {
        var shape: TypeShape
        var value: Value?
    }

    /// The types currently being probed, for detecting recursive types.
    private var enclosingTypes: [ObjectIdentifier] = []
    private let budget: Budget

    /// The number of decoding attempts that remain. It bounds the work for types that reject every sample.
    private final class Budget { var remaining = 10_000 }

    /// Whether a type provides defaults for its missing fields. It is set only for `storedShape`.
    private var hasDefaults: ((any Any.Type) -> Bool)?

    private init() { budget = Budget() }

    /// Returns the shape that is used to detect incompatible changes to a stored type.
    ///
    /// It is more detailed than `shape(of:)`: scalars include their Swift type name, enums list their cases,
    /// and a field is optional if stored values may omit it.
    package static func storedShape<Value: Codable>(
        of type: Value.Type, hasDefaults: @escaping (any Any.Type) -> Bool
    ) -> TypeShape {
        var probe = TypeProbe()
        probe.hasDefaults = hasDefaults
        return probe.inferShape(of: type).shape
    }

    /// Returns the type's shape, or `unknown` if the type encodes differently than it decodes.
    package static func shape<Value: Codable>(of type: Value.Type) -> TypeShape {
        let finding = TypeProbe().inferShape(of: type)
        guard let value = finding.value else { return finding.shape }
        let encoder = JSONEncoder()
        encoder.dateEncodingStrategy = .iso8601
        guard let bytes = try? encoder.encode([value]),
            case .array(let written) = try? JSONDecoder().decode(JSONValue.self, from: bytes),
            written.allSatisfy(finding.shape.matches)
        else { return .unknown }
        return finding.shape
    }

    func inferShape<Value: Decodable>(of type: Value.Type) -> ProbeResult<Value> {
        if let builtInTypes = Self.builtInTypes[ObjectIdentifier(type)] {
            let shape: TypeShape = hasDefaults == nil ? builtInTypes.shape : .formatted("\(type)")
            return ProbeResult(shape: shape, value: builtInTypes.value as? Value)
        }
        if let container = type as? any ProbedContainer.Type {
            let found = container.inferShape(using: self)
            return ProbeResult(shape: found.shape, value: found.value as? Value)
        }
        guard !enclosingTypes.contains(ObjectIdentifier(type)), enclosingTypes.count < 32 else {
            return ProbeResult(shape: .unknown)
        }
        var inner = self
        inner.enclosingTypes.append(ObjectIdentifier(type))
        guard let hasDefaults else { return inner.sample(type) }
        if let cases = inner.enumCases(of: type) { return cases }
        var result = inner.sample(type)
        result.shape = result.shape.withExplicitOptionals
        if hasDefaults(type) { result.shape = result.shape.withDefaults }
        return result
    }

    /// Infers an enum's shape from its raw values or, if it has none, by decoding each case in turn. Returns
    /// nil if the type is not an enum or its cases cannot be determined.
    private func enumCases<Value: Decodable>(of type: Value.Type) -> ProbeResult<Value>? {
        guard let counts = EnumCases.counts(of: type) else { return nil }
        if type is any RawRepresentable.Type, let values = EnumCases.all(of: type) {
            let names: [String] = values.map { value in
                let raw: Any = (value as? any RawRepresentable)?.rawValue ?? value
                // Include the case's name with a numeric raw value, because reordering the cases changes the
                // number's meaning.
                return raw as? String ?? "\(value)=\(raw)"
            }
            return ProbeResult(shape: .literals(names), value: values.first)
        }
        var (cases, first): ([TypeShape.Field], Value?) = ([], nil)
        for index in 0..<counts.withPayload + counts.empty where budget.remaining > 0 {
            budget.remaining -= 1
            let recorder = ShapeRecorder(self, ProbeSample.all[0])
            recorder.caseIndex = index
            let value = try? Value(from: ProbingDecoder(recorder: recorder, depth: 0))
            guard let (name, payload) = recorder.nested else { continue }
            first = first ?? value
            cases.append(
                TypeShape.Field(name: name, shape: payload.shape.withExplicitOptionals, isOptional: true))
        }
        return cases.isEmpty ? nil : ProbeResult(shape: .object(cases, isWhole: false), value: first)
    }

    /// Tries each sample until the type decodes successfully.
    private func sample<Value: Decodable>(_ type: Value.Type) -> ProbeResult<Value> {
        var first: TypeShape?
        for sample in ProbeSample.all {
            guard budget.remaining > 0 else { break }
            budget.remaining -= 1
            let recorder = ShapeRecorder(self, sample)
            let value = try? Value(from: ProbingDecoder(recorder: recorder, depth: 0))
            if let value {
                let shape = confirmedShape(recorder.shape, of: value, sample)
                return ProbeResult(shape: Self.refine(shape, type), value: value)
            }
            first = first ?? Self.refine(recorder.shape, type)
            // If the type never read a sample value, it would fail in the same way for every other sample.
            guard recorder.usedSample else { break }
        }
        return ProbeResult(shape: first ?? .unknown, value: Self.firstEnumCase(type))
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

    /// Returns the first case of a raw-value enum that rejected every sample. For a type of at most one byte,
    /// the all-zero bit pattern is valid and represents the first case.
    private static func firstEnumCase<Value>(_ type: Value.Type) -> Value? {
        guard type is any RawRepresentable.Type, MemoryLayout<Value>.size <= 1 else { return nil }
        return withUnsafeTemporaryAllocation(of: Value.self, capacity: 1) { memory in
            UnsafeMutableRawBufferPointer(memory).initializeMemory(as: UInt8.self, repeating: 0)
            return memory.first
        }
    }

    private static func refine(_ shape: TypeShape, _ type: any Any.Type) -> TypeShape {
        func literals<Value: CaseIterable & RawRepresentable>(_ type: Value.Type) -> [String]? {
            let texts = type.allCases.prefix(100).map { $0.rawValue as? String }
            return texts.contains(nil) || texts.count > 99 ? nil : texts.compactMap(\.self)
        }
        guard shape == .string, let type = type as? any (CaseIterable & RawRepresentable).Type else {
            return shape
        }
        return literals(type).map { .literals($0) } ?? shape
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
            entry(.formatted("uuid"), UUID()), entry(.string, Data()),
            entry(.formatted("date-time"), Date(timeIntervalSince1970: 0)),
            entry(.number, Decimal(0)), entry(.number, 0.0 as Double), entry(.number, 0 as Float),
            entry(.integer, 0 as Int), entry(.integer, 0 as Int8), entry(.integer, 0 as Int16),
            entry(.integer, 0 as Int32), entry(.integer, 0 as Int64), entry(.integer, 0 as UInt),
            entry(.integer, 0 as UInt8), entry(.integer, 0 as UInt16), entry(.integer, 0 as UInt32),
            entry(.integer, 0 as UInt64),
        ]
        return Dictionary(entries, uniquingKeysWith: { first, _ in first })
    }()
}

/// A sample string and integer to return to a type that is being probed.
package struct ProbeSample: Sendable {
    package var text: String
    package var number: Int

    package static let all: [ProbeSample] = [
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
        return (isObject ? .map(probe.inferShape(of: Value.self).shape) : .array(.unknown), [Key: Value]())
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
