import ApusBase
import ApusClusterCore

/// The text format of the `peers` file: a header, then one `NODE HOST:PORT` line per peer. It has no
/// checksum, so that an operator can edit it if all voters change their addresses at once.
package enum PeersFile {
    static let version: UInt64 = 1
    static let peersMax = 64
    private static let header: String = "apus-peers"

    package static func encode(_ peers: [Peer]) -> [UInt8] {
        let lines = peers.map { "\($0.node.rawValue) \($0.address)\n" }
        return Array("\(header) \(version)\n\(lines.joined())".utf8)
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> [Peer] {
        guard let text = UserText.decode(bytes) else { throw .notUTF8 }
        // An editor may add carriage returns, tabs or blank lines.
        var lines: [[Substring]] = text.split(whereSeparator: \.isNewline)
            .map { $0.split(whereSeparator: \.isWhitespace) }.filter { !$0.isEmpty }
        guard let first = lines.first, first.count == 2, first[0] == header, let found = UInt64(first[1])
        else { throw .invalid("the first line is not \"\(header) \(version)\"") }
        guard found <= version else { throw .version(what: "a list of peers", found: found, newest: version) }
        lines.removeFirst()
        guard lines.count <= peersMax else {
            throw .tooLong(what: "the list of peers", count: UInt64(lines.count), limit: UInt64(peersMax))
        }
        var peers: [Peer] = []
        for words in lines {
            guard words.count == 2, let node = UInt64(words[0]), node != 0,
                let address = MeshAddress(String(words[1]))
            else { throw .invalid("a line is not NODE HOST:PORT") }
            peers.append(Peer(node: NodeID(rawValue: node), address: address))
        }
        return peers
    }
}
