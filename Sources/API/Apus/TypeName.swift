/// The qualified name of a type, from `String(reflecting:)`.
struct TypeName: CustomStringConvertible {
    let module: Substring
    /// The enclosing types and the type itself. They identify the type even if its module is renamed.
    let path: [Substring]

    var description: String { path.joined(separator: ".") }

    init(_ reflected: String) {
        // The name of a private or local type contains a memory address, which differs in each process.
        let allParts: [Substring] = reflected.split(separator: ".")
        let parts = allParts.filter { !$0.hasPrefix("(unknown context") }
        module = parts.first ?? ""
        path = Array(parts.dropFirst())
    }

    /// Whether this program declares the type. The runtime cannot find private, local or generic types.
    ///
    /// Returns true if the lookup does not work, so that no type is wrongly reported as missing.
    func exists(alsoIn otherModule: Substring) -> Bool {
        !Self.findsTypes || isFound(in: module) || isFound(in: otherModule)
    }

    private func isFound(in module: Substring) -> Bool {
        // In a mangled name, `XY` is any enclosing type. `V`, `O` and `C` are struct, enum and class.
        let mangled = path.map { "\($0.utf8.count)\($0)" }.joined(separator: "XY")
        return "VOC".contains { _typeByName("\(module.utf8.count)\(module)\(mangled)\($0)") != nil }
    }
}

extension TypeName {
    private struct PrivateSample {}

    /// Whether the runtime finds a known type by a constructed name.
    static let findsTypes: Bool = TypeName(String(reflecting: SymbolSample.Nested.self)).isFound(in: "Apus")

    /// Whether the path of a known private type omits the part that differs in each process.
    static let recognizesPrivateTypes: Bool =
        TypeName(String(reflecting: PrivateSample.self)).path == ["TypeName", "PrivateSample"]
}
