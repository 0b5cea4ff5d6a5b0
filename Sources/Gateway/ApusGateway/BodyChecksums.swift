import ApusBase
import ApusCrypto
import ApusProtocol
import NIOCore
import NIOHTTP1

/// Verifies a request body against its checksum headers while the body arrives. As RFC 9530 permits, an
/// unknown algorithm is skipped.
final class BodyChecksums {
    private struct Declaration {
        let header: String
        let function: HashFunction
        let text: Substring

        func matches(_ hash: [UInt8]) -> Bool {
            // Accept base64 with or without colons and padding, and hexadecimal.
            let digits: String = text.prefix { $0 != ";" }.filter { !":= ".contains($0) }
            let base64: [UInt8] = Base64.encode(hash).filter { $0 != UInt8(ascii: "=") }
            return digits.utf8.elementsEqual(base64) || digits.lowercased() == hash.hex
        }
    }

    private static let functions: [String: HashFunction] = [
        "md5": .md5, "sha": .sha1, "sha1": .sha1, "sha256": .sha256, "sha384": .sha384, "sha512": .sha512,
    ]

    private var declarations: [Declaration]
    private var hashes: [HashFunction: IncrementalHash] = [:]

    /// Returns nil if there is nothing to verify.
    init?(_ headers: HTTPHeaders) {
        declarations = headers["content-md5"].filter { !$0.isEmpty }.map {
            Declaration(header: "Content-MD5", function: .md5, text: $0[...])
        }
        for header in ["Content-Digest", "Repr-Digest", "Digest"] {
            for item in headers[canonicalForm: header] {
                let name: Substring = item.prefix { $0 != "=" }
                guard let function = Self.functions[name.lowercased().filter { $0 != "-" }] else { continue }
                let text: Substring = item.dropFirst(name.count + 1)
                declarations.append(Declaration(header: header, function: function, text: text))
            }
        }
        for function in Set(declarations.map(\.function)) { hashes[function] = IncrementalHash(function) }
        if hashes.isEmpty { return nil }
    }

    func update(_ part: ByteBuffer) {
        for hash in hashes.values { part.withUnsafeReadableBytes(hash.update) }
    }

    /// Returns the error for the first wrong checksum. Call this method once, at the end of the body.
    func finish() -> ActorError? {
        let actual: [HashFunction: [UInt8]] = hashes.mapValues { $0.finish() }
        let wrong: Declaration? = declarations.first { actual[$0.function].map($0.matches) == false }
        return wrong.map {
            .badRequest("the body does not match the checksum in \($0.header); send it again")
        }
    }
}
