import ApusBackup
import Foundation

/// One page of a `ListObjectsV2` response.
///
/// The parser searches for the few tags it needs, because Foundation's XML parser requires libxml2.
package struct S3Listing {
    /// The objects, by the last segment of their keys.
    var files: [String: StoredFile] = [:]
    /// The last segments of the common prefixes.
    var folders: [String] = []
    /// The token for the next page, or `nil` on the last page.
    var continuationToken: String?

    /// Returns `nil` unless the bytes are a complete listing.
    package init?(_ bytes: [UInt8]) {
        guard Self.find("</ListBucketResult>", in: bytes[...]) != nil else { return nil }
        var rest = bytes[...]
        while let entry = Self.element("Contents", in: rest) {
            rest = rest[entry.endIndex...]
            guard let key = Self.text(of: "Key", in: entry), let size = Self.text(of: "Size", in: entry),
                let size = Int(size)
            else { return nil }
            // If the time is missing or invalid, use the current time, so that cleanup does not delete the
            // file as old.
            let time = Self.text(of: "LastModified", in: entry).flatMap {
                try? Date($0.prefix(19) + "Z", strategy: .iso8601)
            }
            let name = String(key.split(separator: "/", omittingEmptySubsequences: false).last ?? "")
            if !name.isEmpty { files[name] = StoredFile(bytes: size, modified: time ?? Date()) }
        }
        rest = bytes[...]
        while let entry = Self.element("CommonPrefixes", in: rest) {
            rest = rest[entry.endIndex...]
            folders += (Self.text(of: "Prefix", in: entry) ?? "").split(separator: "/").suffix(1).map(
                String.init)
        }
        guard Self.text(of: "IsTruncated", in: bytes[...]) == "true" else { return }
        guard let token = Self.text(of: "NextContinuationToken", in: bytes[...]) else { return nil }
        continuationToken = token
    }

    /// Returns the text of the first element with this name.
    static func text(of name: String, in bytes: ArraySlice<UInt8>) -> String? {
        guard let text = element(name, in: bytes).map({ String(decoding: $0, as: UTF8.self) }) else {
            return nil
        }
        guard text.utf8.contains(UInt8(ascii: "&")) else { return text }
        return text.replacing(/&(#x?)?(\w{1,7});/) { match in
            let named = ["amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'"]
            guard let mark = match.1 else { return named[String(match.2)] ?? String(match.0) }
            let scalar = UInt32(match.2, radix: mark == "#x" ? 16 : 10).flatMap { Unicode.Scalar($0) }
            return scalar.map { String($0) } ?? String(match.0)
        }
    }

    private static func element(_ name: String, in bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard let start = find("<\(name)>", in: bytes),
            let end = find("</\(name)>", in: bytes[start.upperBound...])
        else { return nil }
        return bytes[start.upperBound..<end.lowerBound]
    }

    private static func find(_ text: String, in bytes: ArraySlice<UInt8>) -> Range<Int>? {
        bytes.withUnsafeBytes { buffer in
            guard let base = buffer.baseAddress else { return nil }
            let length = text.utf8.count
            var offset = 0
            // Find each `<` with `memchr`, then compare the full tag at that position.
            while let hit = memchr(base + offset, 0x3C, buffer.count - offset) {
                offset = UnsafeRawPointer(hit) - base
                guard offset + length <= buffer.count else { return nil }
                if memcmp(hit, text, length) == 0 {
                    return bytes.startIndex + offset..<bytes.startIndex + offset + length
                }
                offset += 1
            }
            return nil
        }
    }
}
