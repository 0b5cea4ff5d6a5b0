import ApusBase
import ApusClusterCore

/// The text format of the `peers` file: a header, then one `NODE HOST:PORT` line per peer. It has no
/// checksum, so that an operator can edit it if all voters change their addresses at once.
package enum PeersFile {
    static let version: UInt64 = 1
    static let peersMax = 64
    private static let headerPrefix = "apus-peers "

    package static func encode(_ peers: [Peer]) -> [UInt8] {
        let lines = peers.map { "\($0.node.rawValue) \($0.address)\n" }
        return Array("\(headerPrefix)\(version)\n\(lines.joined())".utf8)
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> [Peer] {
        guard let text = String(validating: bytes, as: UTF8.self) else { throw .notUTF8 }
        var lines = text.split(separator: "\n").map(String.init)
        guard let first = lines.first, first.hasPrefix(headerPrefix),
            let found = UInt64(first.dropFirst(headerPrefix.utf8.count))
        else { throw .invalid("the first line is not \"\(headerPrefix)\(version)\"") }
        guard found <= version else { throw .version(what: "a list of peers", found: found, newest: version) }
        lines.removeFirst()
        guard lines.count <= peersMax else {
            throw .tooLong(what: "the list of peers", count: UInt64(lines.count), limit: UInt64(peersMax))
        }
        var peers: [Peer] = []
        for line in lines {
            let words = line.split(separator: " ").map(String.init)
            guard words.count == 2, let node = UInt64(words[0]), node != 0,
                let address = MeshAddress(words[1])
            else { throw .invalid("a line is not NODE HOST:PORT") }
            peers.append(Peer(node: NodeID(rawValue: node), address: address))
        }
        return peers
    }
}
