import Foundation

/// A way in which a disk or an operator damages a file.
package enum FileDamage: CaseIterable, Sendable {
    case flippedBit
    case zeroedPage
    /// A page is overwritten with another page of the same file.
    case misplacedPage
    case truncation
    case deletion

    private static let pageBytes: Int = 4_096

    /// Returns the relative paths of the files in a directory that are not empty, in order.
    package static func targets(in directory: String) throws -> [String] {
        try FileManager.default.subpathsOfDirectory(atPath: directory).sorted().filter { name in
            var status = stat()
            guard stat(directory + "/" + name, &status) == 0 else { return false }
            return status.st_mode & S_IFMT == S_IFREG && status.st_size > 0
        }
    }

    /// Damages a file in place, so that a process that has it open is affected too.
    package func apply(to path: String, using random: inout some RandomNumberGenerator) throws {
        let file = try FileHandle(forUpdating: URL(fileURLWithPath: path))
        defer { try? file.close() }
        guard let bytes = try file.readToEnd(), !bytes.isEmpty else { return }
        let offset = Int.random(in: bytes.indices, using: &random)
        let page: Range<Int> = Self.page(at: offset, of: bytes)
        switch self {
        case .flippedBit:
            try file.seek(toOffset: UInt64(offset))
            try file.write(contentsOf: [bytes[offset] ^ (1 << UInt8(offset % 8))])
        case .zeroedPage:
            try file.seek(toOffset: UInt64(page.lowerBound))
            try file.write(contentsOf: Data(count: page.count))
        case .misplacedPage:
            let source: Range<Int> = Self.page(at: .random(in: bytes.indices, using: &random), of: bytes)
            try file.seek(toOffset: UInt64(page.lowerBound))
            try file.write(contentsOf: bytes[source])
        case .truncation:
            try file.truncate(atOffset: UInt64(Bool.random(using: &random) ? offset : page.lowerBound))
        case .deletion: try FileManager.default.removeItem(atPath: path)
        }
    }

    private static func page(at offset: Int, of bytes: Data) -> Range<Int> {
        let start: Int = offset - offset % pageBytes
        return start..<min(bytes.count, start + pageBytes)
    }
}
