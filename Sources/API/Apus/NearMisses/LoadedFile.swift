#if canImport(Glibc)
import Glibc

/// The executable or a shared library of this process. Swift Build links each test target as a library.
struct LoadedFile: Hashable {
    private let path: String

    /// A line of proc_pid_maps(5).
    private struct Mapping {
        let addresses: Range<UInt>
        let isCode: Bool
        let fileOffset: UInt
        let file: LoadedFile
    }

    private static let executablePath: String = "/proc/self/exe"

    /// Returns the files that contain code.
    static func all() -> [LoadedFile] {
        var seen: Set<LoadedFile> = []
        return mappings().filter(\.isCode).map(\.file).filter { seen.insert($0).inserted }
    }

    /// Returns the file from which a type's metadata was loaded, and the position in that file.
    static func containing(_ type: any Any.Type) -> (file: LoadedFile, offset: Int)? {
        let address = UInt(bitPattern: ObjectIdentifier(type))
        guard let mapping = mappings().first(where: { $0.addresses.contains(address) }) else { return nil }
        return (mapping.file, Int(clamping: address - mapping.addresses.lowerBound + mapping.fileOffset))
    }

    func open() -> ELFFile? { ELFFile(path: path) }

    private static func mappings() -> [Mapping] {
        guard let stream = fopen("/proc/self/maps", "re") else { return [] }
        defer { fclose(stream) }
        let executable: String = linkTarget(of: executablePath)
        var line: UnsafeMutablePointer<CChar>?
        var capacity = 0
        defer { free(line) }
        var mappings: [Mapping] = []
        while getline(&line, &capacity, stream) > 0, let line {
            // Only the path of a file contains a slash.
            guard let pathStart = strchr(line, Int32(UInt8(ascii: "/"))) else { continue }
            pathStart[Int(strcspn(pathStart, "\n"))] = 0
            let path = String(cString: pathStart)
            // The link opens the running program even if a deploy has replaced its file.
            let file = LoadedFile(path: path == executable ? executablePath : path)
            if let mapping = parse(line, of: file) { mappings.append(mapping) }
        }
        return mappings
    }

    /// Parses the start of a line, such as `55d0c000-55d0f000 r-xp 00002000`.
    private static func parse(_ line: UnsafePointer<CChar>, of file: LoadedFile) -> Mapping? {
        var rest: UnsafeMutablePointer<CChar>?
        let start: UInt = strtoul(line, &rest, 16)
        guard let hyphen = rest else { return nil }
        let end: UInt = strtoul(hyphen + 1, &rest, 16)
        guard let permissions = rest?.successor(), start < end else { return nil }
        return Mapping(
            addresses: start..<end, isCode: permissions[2] == UInt8(ascii: "x"),
            fileOffset: strtoul(permissions + 4, nil, 16), file: file)
    }

    private static func linkTarget(of path: String) -> String {
        var target = [UInt8](repeating: 0, count: Int(PATH_MAX))
        let count: Int = readlink(path, &target, target.count)
        return String(decoding: target.prefix(max(0, count)), as: UTF8.self)
    }
}
#endif
