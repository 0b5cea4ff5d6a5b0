import ApusBase

/// Lists the stored properties of types, through the functions of the Swift runtime that implement `Mirror`.
///
/// These functions are not supported API, and a wrong offset could hide a change of state. They are
/// therefore used only if they describe a known type correctly.
package enum RuntimeFields {
    struct Field {
        let type: any Any.Type
        let offset: Int
    }

    private struct Sample {
        let flag: Bool
        var text: String
        var pair: (UInt8, Int)
    }

    /// Whether the runtime's description of a sample type agrees with the compiler's.
    package static let isReliable: Bool = {
        let pair = (UInt8, Int).self
        guard MetadataKind(of: Sample.self) == .structure, MetadataKind(of: pair) == .tuple else {
            return false
        }
        let fields = list(Sample.self)
        let offsets = [\Sample.flag, \Sample.text, \Sample.pair].map(MemoryLayout<Sample>.offset(of:))
        let types: [any Any.Type] = [Bool.self, String.self, pair]
        return fields.map(\.offset) == offsets
            && fields.map(\.type).elementsEqual(types, by: { $0 == $1 })
            && list(pair).map(\.offset) == [0, MemoryLayout<Int>.alignment]
            && variableFlags(of: Sample.self) == [false, true, true]
    }()

    /// Returns the fields of a struct or tuple, an empty array for an enum, and nil for other types.
    static func fields(of type: any Any.Type) -> [Field]? {
        #if os(Linux)
        guard isReliable else { return nil }
        // The kind must be checked first, because listing the fields of an existential crashes.
        switch MetadataKind(of: type) {
        case .structure, .tuple: return list(type)
        case .enumeration: return []
        case nil: return nil
        }
        #else
        return nil
        #endif
    }

    /// Whether a class is known to have a `var` property.
    static func hasVariable(in type: any Any.Type) -> Bool {
        isReliable && variableFlags(of: type).contains(true)
    }

    private static func list(_ type: any Any.Type) -> [Field] {
        (0..<runtimeFieldCount(type)).map { index in
            Field(type: describe(type, index).type, offset: runtimeFieldOffset(type, index))
        }
    }

    private static func variableFlags(of type: any Any.Type) -> [Bool] {
        (0..<runtimeFieldCount(type)).map { describe(type, $0).isVariable }
    }

    private static func describe(_ type: any Any.Type, _ index: Int) -> (type: any Any.Type, isVariable: Bool)
    {
        var description = FieldDescription()
        let fieldType = runtimeField(type, index, &description)
        description.freeName?(description.name)
        return (fieldType, description.isVariable)
    }
}

/// The layout of the runtime's `_FieldReflectionMetadata`.
private struct FieldDescription {
    var name: UnsafePointer<CChar>?
    var freeName: (@convention(c) (UnsafePointer<CChar>?) -> Void)?
    var isStrong: Bool = false
    var isVariable: Bool = false
    /// Room for members that a later runtime appends.
    var reserve: (Int, Int, Int, Int) = (0, 0, 0, 0)
}

@_silgen_name("swift_reflectionMirror_recursiveCount")
private func runtimeFieldCount(_ type: any Any.Type) -> Int

@_silgen_name("swift_reflectionMirror_recursiveChildOffset")
private func runtimeFieldOffset(_ type: any Any.Type, _ index: Int) -> Int

@_silgen_name("swift_reflectionMirror_recursiveChildMetadata")
private func runtimeField(
    _ type: any Any.Type, _ index: Int, _ description: UnsafeMutablePointer<FieldDescription>
) -> any Any.Type
