import Synchronization

#if canImport(Glibc)
import Glibc
#endif

/// Reads the symbol tables of the running program and its libraries, on Linux.
///
/// An optimized build has no symbols for unused internal members, unless it uses `-enable-testing`.
package enum ProgramSymbols {
    #if canImport(Glibc)
    /// The symbols by their module, and then by their top-level type.
    private static let cache: Mutex<[String: [String: [String]]]> = Mutex([:])

    /// Returns the demangled methods, getters and conformances within the top-level type that contains
    /// `type`, which is a fully qualified name.
    static func all(near type: String, in module: String) -> [String] {
        guard SymbolSample.verdict != .failed else { return [] }
        return cache.withLock { cache in
            if cache[module] == nil {
                let symbols = read(prefix: "$s\(module.utf8.count)\(module)")
                cache[module] = Dictionary(grouping: symbols) { topLevelType(in: $0, module: module) }
            }
            return cache[module]?[topLevelType(in: type, module: module)] ?? []
        }
    }

    /// Returns the first name in `text` that `module` qualifies.
    private static func topLevelType(in text: String, module: String) -> String {
        let qualifier = module + "."
        return text.withCString { text in
            guard let match = strstr(text, qualifier) else { return "" }
            let start = match + qualifier.utf8.count
            let name = UnsafeRawBufferPointer(start: start, count: Int(strcspn(start, ".< ")))
            return String(decoding: name, as: UTF8.self)
        }
    }

    /// Whether a type is public or was compiled with `-enable-testing`. Returns false for a generic type.
    package static func isExported(_ type: any Any.Type) -> Bool {
        guard let place = LoadedFile.containing(type) else { return false }
        return place.file.open()?.isExported(atOffset: place.offset) ?? false
    }

    private static func read(prefix: String) -> [String] {
        LoadedFile.all().flatMap { $0.open()?.members(withPrefix: prefix) ?? [] }
    }
    #else
    static func all(near type: String, in module: String) -> [String] { [] }
    package static func isExported(_ type: any Any.Type) -> Bool { false }
    #endif
}
