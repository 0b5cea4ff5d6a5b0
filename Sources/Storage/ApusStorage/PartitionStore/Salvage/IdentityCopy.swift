import ApusBase

/// A second copy of a single node's identity. Without the hash seed in that file, no actor can be found.
package enum IdentityCopy {
    private static let bytesMax: Int = 1_024

    private static func path(in directory: String) -> String { directory + "/identity.copy" }

    /// Writes the copy, unless it is up to date. It omits the incarnation, which changes at each start.
    package static func save(_ identity: StoreIdentity, in directory: String) throws(StoreError) {
        var constant: StoreIdentity = identity
        constant.incarnation = Incarnation(rawValue: 0)
        let bytes: [UInt8] = IdentityFile.encode(constant)
        guard try read(path(in: directory)) != bytes else { return }
        try StoreFile.replace(path(in: directory), with: bytes)
    }

    /// Returns the directory's identity from the original, by correcting one bit of it, which its checksum
    /// confirms, or from the copy. Returns nil if all three fail.
    package static func recover(in directory: String) throws(StoreError) -> StoreIdentity? {
        let original: [UInt8] = try read(StoreOpener.identityPath(in: directory))
        if let identity = try? IdentityFile.decode(original) { return identity }
        for bit in 0..<original.count * 8 {
            var corrected: [UInt8] = original
            corrected[bit / 8] ^= 1 << (bit % 8)
            if let identity = try? IdentityFile.decode(corrected) { return identity }
        }
        do { _ = try IdentityFile.decode(original) } catch {
            if case .newerFormat = error { throw error }
        }
        let copy: [UInt8] = try read(path(in: directory))
        return try? IdentityFile.decode(copy)
    }

    private static func read(_ path: String) throws(StoreError) -> [UInt8] {
        let file = try RawFile(path: path)
        return try file.read(0..<min(file.byteCount, bytesMax))
    }
}
