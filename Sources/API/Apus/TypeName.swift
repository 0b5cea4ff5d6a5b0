/// The qualified name of a type, from `String(reflecting:)`.
struct TypeName: CustomStringConvertible {
    let module: Substring
    /// The enclosing types and the type itself. They identify the type even if its module is renamed.
    let path: [Substring]

    var description: String { path.joined(separator: ".") }

    init(_ reflected: String) {
        // The name of a private or local type contains a memory address, which differs in each process.
        let parts = reflected.split(separator: ".").filter { !$0.hasPrefix("(unknown context") }
        module = parts.first ?? ""
        path = Array(parts.dropFirst())
    }

    /// Whether this program declares the type. The runtime cannot find private, local or generic types.
    func exists(alsoIn otherModule: Substring) -> Bool {
        // In a mangled name, `XY` is any enclosing type. `V`, `O` and `C` are struct, enum and class.
        let mangled = path.map { "\($0.utf8.count)\($0)" }.joined(separator: "XY")
        return [module, otherModule].contains { module in
            "VOC".contains { _typeByName("\(module.utf8.count)\(module)\(mangled)\($0)") != nil }
        }
    }
}
