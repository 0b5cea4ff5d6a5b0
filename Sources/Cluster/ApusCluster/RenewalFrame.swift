import ApusBase

/// Encodes the payload of certificate frames as a list of byte strings: a certificate request, an issued
/// certificate with the authority's certificate, or the authority's key and certificate.
package enum RenewalFrame {
    package static func encode(_ parts: [[UInt8]]) -> [UInt8] {
        var writer = ByteWriter(version: 1)
        for part in parts { writer.blob(part) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8], count: Int) throws(WireError) -> [[UInt8]] {
        var reader = try ByteReader(versioned: bytes, "renewal", newest: 1)
        var parts: [[UInt8]] = []
        for _ in 0..<count { parts.append(try reader.blob()) }
        try reader.finish()
        return parts
    }
}
