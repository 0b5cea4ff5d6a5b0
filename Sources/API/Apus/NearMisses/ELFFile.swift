#if canImport(Glibc)
import Glibc

/// The Swift symbols of a 64-bit executable or shared library. See elf(5).
final class ELFFile {
    private let bytes: UnsafeRawBufferPointer

    /// Maps a file. Returns nil if the file is unreadable or has another format.
    init?(path: String) {
        let file: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return nil }
        defer { close(file) }
        let count = Int(lseek(file, 0, SEEK_END))
        guard count > 0, let start = mmap(nil, count, PROT_READ, MAP_PRIVATE, file, 0), start != MAP_FAILED
        else { return nil }
        bytes = UnsafeRawBufferPointer(start: start, count: count)
        guard bytes.starts(with: "\u{7F}ELF\u{2}".utf8) else { return nil }
    }

    deinit { munmap(UnsafeMutableRawPointer(mutating: bytes.baseAddress), bytes.count) }

    /// Whether the file is not stripped.
    var hasSymbols: Bool { symbolTable != nil }

    /// Returns the demangled methods, getters and conformances whose mangled names start with `prefix`.
    func members(withPrefix prefix: String) -> [String] {
        guard let names = symbolTable?.names else { return [] }
        // Each name follows the terminator of the previous name.
        return offsets(of: [0] + prefix.utf8, in: names).compactMap { offset in
            demangledName(at: offset + 1, in: names, suffixes: ["F", "FZ", "vg", "vgZ", "Mc"])
        }
    }

    /// Whether a symbol at a position in the file is visible outside its module.
    func isExported(atOffset offset: Int) -> Bool {
        // The upper half of st_info, at byte 4, is 0 for a local symbol.
        entries(atOffset: offset).contains { field($0 + 4, UInt8.self) >> 4 != 0 }
    }

    private func entries(atOffset offset: Int) -> [Int] {
        guard let table = symbolTable, let address = address(ofOffset: offset) else { return [] }
        // An entry has 24 bytes. It starts with st_name, and st_value is at byte 8.
        let value: [UInt8] = withUnsafeBytes(of: UInt64(address)) { Array($0) }
        let starts: [Int] = offsets(of: value, in: table.entries).map { $0 - 8 }
        return starts.filter { ($0 - table.entries.lowerBound).isMultiple(of: 24) }
    }

    private var symbolTable: (entries: Range<Int>, names: Range<Int>)? {
        // The offsets address e_shoff, e_shnum, sh_type and sh_link.
        let first: Int = field(40, UInt64.self)
        let headerBytes = 64
        let symbolTableType = 2
        let headers = (0..<field(60, UInt16.self)).map { first + $0 * headerBytes }
        guard let table = headers.first(where: { field($0 + 4, UInt32.self) == symbolTableType }) else {
            return nil
        }
        let names: Int = first + field(table + 40, UInt32.self) * headerBytes
        return (contents(ofSection: table), contents(ofSection: names))
    }

    private func contents(ofSection header: Int) -> Range<Int> {
        // The offsets address sh_offset and sh_size.
        let start: Int = min(bytes.count, field(header + 24, UInt64.self))
        return start..<min(bytes.count, start + field(header + 32, UInt64.self))
    }

    /// Converts a position in the file to the address that the symbol table uses.
    private func address(ofOffset offset: Int) -> Int? {
        // The offsets address e_phoff, e_phnum, p_type, p_offset, p_filesz and p_vaddr.
        let first: Int = field(32, UInt64.self)
        let headerBytes = 56
        let loadedType = 1
        for header in (0..<field(56, UInt16.self)).map({ first + $0 * headerBytes }) {
            let distance: Int = offset - field(header + 8, UInt64.self)
            let isInside: Bool = (0..<field(header + 32, UInt64.self)).contains(distance)
            if isInside, field(header, UInt32.self) == loadedType {
                return field(header + 16, UInt64.self) + distance
            }
        }
        return nil
    }

    /// Reads a number, or 0 outside the file. The result is limited, so that sums cannot overflow.
    private func field<Value: FixedWidthInteger & BitwiseCopyable>(_ offset: Int, _: Value.Type) -> Int {
        guard offset <= bytes.count - MemoryLayout<Value>.size else { return 0 }
        return min(1 << 48, Int(clamping: bytes.loadUnaligned(fromByteOffset: offset, as: Value.self)))
    }

    private func offsets(of pattern: [UInt8], in range: Range<Int>) -> [Int] {
        guard let base = bytes.baseAddress else { return [] }
        var offsets: [Int] = []
        var start: Int = range.lowerBound
        while let match = findBytes(base + start, range.upperBound - start, pattern, pattern.count) {
            offsets.append(match - base)
            start = match - base + 1
        }
        return offsets
    }

    private func demangledName(at offset: Int, in names: Range<Int>, suffixes: [String]) -> String? {
        guard names.contains(offset), let base = bytes.baseAddress else { return nil }
        let name = (base + offset).assumingMemoryBound(to: CChar.self)
        let size = Int(strnlen(name, names.upperBound - offset))
        let endSize: Int = min(size, 3)
        let end = String(
            decoding: UnsafeRawBufferPointer(start: name + size - endSize, count: endSize), as: UTF8.self)
        guard suffixes.contains(where: { end.hasSuffix($0) }), let text = demangle(name, size, nil, nil, 0)
        else { return nil }
        defer { free(text) }
        return String(cString: text)
    }
}

/// The module `Glibc` omits this function before glibc 2.38.
@_silgen_name("memmem")
private func findBytes(
    _ bytes: UnsafeRawPointer, _ count: Int, _ pattern: UnsafeRawPointer, _ patternCount: Int
) -> UnsafeRawPointer?

@_silgen_name("swift_demangle")
private func demangle(
    _ name: UnsafePointer<CChar>, _ length: Int, _ output: UnsafeMutablePointer<CChar>?,
    _ outputLength: UnsafeMutablePointer<Int>?, _ flags: UInt32
) -> UnsafeMutablePointer<CChar>?
#endif
