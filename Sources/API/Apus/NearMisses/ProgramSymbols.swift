import Synchronization

#if canImport(Glibc)
import Glibc
#endif

/// Reads the symbol table of the running program, on Linux.
///
/// An optimized build has no symbols for unused internal members, unless it uses `-enable-testing`.
enum ProgramSymbols {
    #if canImport(Glibc)
    /// The symbols by their module, and then by their top-level type.
    private static let cache: Mutex<[String: [String: [String]]]> = Mutex([:])

    /// Returns the demangled methods, getters and conformances within the top-level type that contains
    /// `type`, which is a fully qualified name.
    static func all(near type: String, in module: String) -> [String] {
        cache.withLock { cache in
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

    private static func read(prefix: String) -> [String] {
        let file = open("/proc/self/exe", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return [] }
        defer { close(file) }
        let count = Int(lseek(file, 0, SEEK_END))
        guard count > 0, let start = mmap(nil, count, PROT_READ, MAP_PRIVATE, file, 0), start != MAP_FAILED
        else { return [] }
        defer { munmap(start, count) }
        guard let table = stringTableRange(in: UnsafeRawBufferPointer(start: start, count: count)) else {
            return []
        }
        var symbols = [String]()
        var offset = table.lowerBound
        let length = prefix.utf8.count
        prefix.withCString { prefix in
            while offset < table.upperBound {
                let name = (start + offset).assumingMemoryBound(to: CChar.self)
                let size = strnlen(name, table.upperBound - offset)
                offset += size + 1
                guard size > length, memcmp(name, prefix, length) == 0 else { continue }
                let end = String(
                    decoding: UnsafeRawBufferPointer(start: name + size - 3, count: 3), as: UTF8.self)
                guard ["F", "FZ", "vg", "vgZ", "Mc"].contains(where: { end.hasSuffix($0) }),
                    let text = demangle(name, size, nil, nil, 0)
                else { continue }
                symbols.append(String(cString: text))
                free(text)
            }
        }
        return symbols
    }

    /// Locates the symbol names in a 64-bit ELF file; nil if the file is stripped.
    private static func stringTableRange(in file: UnsafeRawBufferPointer) -> Range<Int>? {
        func field<Value: FixedWidthInteger & BitwiseCopyable>(_ offset: Int, _: Value.Type) -> Int {
            guard offset <= file.count - 8 else { return 0 }
            return min(file.count, Int(clamping: file.loadUnaligned(fromByteOffset: offset, as: Value.self)))
        }
        // The numeric offsets below address the ELF fields e_shoff, e_shnum, sh_type, sh_link, sh_offset and
        // sh_size.
        let sections = field(40, UInt64.self)
        let count = field(60, UInt16.self)
        let headerBytes = 64
        let symbolTable = 2
        let headers = (0..<count).lazy.map { sections + $0 * headerBytes }
        guard let table = headers.first(where: { field($0 + 4, UInt32.self) == symbolTable }) else {
            return nil
        }
        let strings = sections + field(table + 40, UInt32.self) * headerBytes
        let start = field(strings + 24, UInt64.self)
        return start..<min(file.count, start + field(strings + 32, UInt64.self))
    }
    #else
    static func all(near type: String, in module: String) -> [String] { [] }
    #endif
}

@_silgen_name("swift_demangle")
private func demangle(
    _ name: UnsafePointer<CChar>, _ length: Int, _ output: UnsafeMutablePointer<CChar>?,
    _ outputLength: UnsafeMutablePointer<Int>?, _ flags: UInt32
) -> UnsafeMutablePointer<CChar>?
