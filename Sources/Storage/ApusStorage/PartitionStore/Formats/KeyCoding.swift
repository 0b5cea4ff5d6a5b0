import ApusBase

/// Encodes actor keys for the state store, so that their byte order matches the order of `ActorKey`.
///
/// Each part is UTF-8 with 0x00 escaped as 0x00 0xFF, followed by 0x00, as in FoundationDB's tuple layer.
package enum KeyCoding {
    package static func encode(_ key: ActorKey) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(key.parts.reduce(0) { $0 + $1.utf8.count + 1 })
        for part in key.parts {
            for byte in part.utf8 {
                bytes.append(byte)
                if byte == 0 { bytes.append(0xFF) }
            }
            bytes.append(0)
        }
        return bytes
    }

    /// Decodes a key, or returns nil if the bytes are invalid.
    package static func decode(_ bytes: [UInt8]) -> ActorKey? {
        var parts: [String] = []
        var part: [UInt8] = []
        var index = 0
        while index < bytes.count {
            let byte = bytes[index]
            index += 1
            if byte != 0 {
                part.append(byte)
            } else if index < bytes.count, bytes[index] == 0xFF {
                part.append(0)
                index += 1
            } else {
                guard let text = String(validating: part, as: UTF8.self) else { return nil }
                parts.append(text)
                part.removeAll(keepingCapacity: true)
            }
        }
        guard part.isEmpty else { return nil }
        return try? ActorKey(parts)
    }
}
