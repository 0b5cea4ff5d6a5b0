import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Encoding of gossip messages")
struct GossipCodingTests {
    private static let node = NodeID(rawValue: 5)
    private static let incarnation = Incarnation(rawValue: 300)

    private static let meta = {
        var meta = NodeMeta(mapVersion: 300, health: 8, backlog: 2)
        meta.revision = 1
        meta.isIsolated = true
        return meta
    }()
    private static let sender = Presence(node: node, incarnation: incarnation, swimIncarnation: 6, meta: meta)
    private static let senderBytes: [UInt8] = [5, 0xAC, 2, 6, 1, 0xAC, 2, 8, 2, 1]

    private static func update(_ content: GossipUpdate.Content) -> GossipUpdate {
        GossipUpdate(
            node: NodeID(rawValue: 7), incarnation: incarnation, swimIncarnation: 9, content: content)
    }

    /// Released encodings must remain readable. Changing these bytes requires a new version.
    private static let goldenEncodings:
        [(body: SwimMessage.Body, rumours: [GossipUpdate], kind: UInt8, rest: [UInt8])] = [
            (.ping(300), [], 1, [0xAC, 2, 0]),
            (.ack(1), [update(.suspect(by: node))], 2, [1, 1, 2, 7, 0xAC, 2, 9, 5]),
            (.pingRequest(2, target: NodeID(rawValue: 8)), [], 3, [2, 8, 0]),
            (.nack(3), [update(.left)], 4, [3, 1, 4, 7, 0xAC, 2, 9]),
            (.gossip, [update(.unreachable(by: node))], 5, [1, 3, 7, 0xAC, 2, 9, 5]),
            (.pull, [update(.alive(meta))], 6, [1, 1, 7, 0xAC, 2, 9, 1, 0xAC, 2, 8, 2, 1]),
            (.push, [], 7, [0]),
        ]

    @Test("Every kind of message matches its golden bytes")
    func goldenBytes() throws {
        for row in Self.goldenEncodings {
            let message = SwimMessage(sender: Self.sender, body: row.body, rumours: row.rumours)
            let bytes = [1, row.kind] + Self.senderBytes + row.rest
            #expect(message.encoded() == bytes)
            #expect(try SwimMessage.decode(bytes) == message)
            for count in 0..<bytes.count {
                #expect(throws: WireError.self) { try SwimMessage.decode(Array(bytes[..<count])) }
            }
            #expect(throws: WireError.trailing(count: 1)) { try SwimMessage.decode(bytes + [0]) }
        }
    }

    @Test("Malformed messages cause specific errors, and list lengths are bounded")
    func malformedMessagesAreRejected() {
        func error(_ bytes: [UInt8]) -> WireError? {
            do { _ = try SwimMessage.decode(bytes) } catch { return error }
            return nil
        }
        let gossip = [1, 5] + Self.senderBytes
        #expect(
            error([2, 5] + Self.senderBytes + [0]) == .version(what: "gossip message", found: 2, newest: 1))
        #expect(error([1, 8] + Self.senderBytes + [0]) == .unknown(what: "gossip message", value: 8))
        #expect(error(gossip + [65]) == .tooLong(what: "rumours", count: 65, limit: 64))
        #expect(
            error([1, 6] + Self.senderBytes + [0x81, 32])
                == .tooLong(what: "rumours", count: 4_097, limit: 4_096))
        #expect(error(gossip + [1, 5, 7, 1, 9]) == .unknown(what: "member state", value: 5))
        #expect(error([1, 5, 5, 1, 6, 1, 2, 9, 2, 1, 0]) == .tooLarge(what: "health", value: 9, limit: 8))
        #expect(error([1, 5, 5, 1, 6, 1, 2, 8, 2, 2, 0]) == .unknown(what: "boolean", value: 2))
        // Reject an incarnation so large that the next refutation would overflow.
        let most: [UInt8] = [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1]
        #expect(
            error(gossip + [1, 2, 7, 1] + most + [5])
                == .tooLarge(what: "a SWIM incarnation", value: .max, limit: 1 << 62))
    }

    @Test("Node metadata encodes to at most 256 bytes")
    func metaIsSmall() {
        var meta = NodeMeta(mapVersion: .max, health: 8, backlog: .max)
        meta.revision = 1 << 62
        func byteCount(_ meta: NodeMeta) -> Int {
            let sender = Presence(node: Self.node, incarnation: Self.incarnation, meta: meta)
            return SwimMessage(sender: sender, body: .push).encoded().count
        }
        // Empty metadata takes one byte for each of its five fields.
        #expect(byteCount(meta) - byteCount(NodeMeta()) + 5 <= 256)
    }
}
