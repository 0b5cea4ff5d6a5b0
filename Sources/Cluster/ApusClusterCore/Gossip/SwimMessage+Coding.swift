import ApusBase

/// The wire encoding: `version u8 | kind u8 | sender | body | updates`. The enclosing frame provides the
/// checksum.
extension SwimMessage {
    package static let version: UInt8 = 1

    private enum Kind: UInt8 {
        case ping = 1
        case ack, pingRequest, nack, gossip, pull, push
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 32 + updates.count * 16)
        writer.byte(kind.rawValue)
        writer.varint(sender.node.rawValue)
        writer.varint(UInt64(sender.incarnation.rawValue))
        writer.varint(sender.swimIncarnation)
        writer.meta(sender.meta)
        switch body {
        case .ping(let sequence), .ack(let sequence), .nack(let sequence): writer.varint(sequence)
        case .pingRequest(let sequence, let target):
            writer.varint(sequence)
            writer.varint(target.rawValue)
        case .gossip, .pull, .push: break
        }
        writer.varint(updates.count)
        for rumour in updates { writer.gossipUpdate(rumour) }
        return writer.bytes
    }

    /// Decodes exactly one message. Trailing bytes are an error.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> SwimMessage {
        var reader = try ByteReader(versioned: bytes, "gossip message", newest: version)
        let kind: Kind = try reader.tag("gossip message")
        let sender = Presence(
            node: try NodeID(from: &reader), incarnation: try Incarnation(from: &reader),
            swimIncarnation: try reader.varint().validatedCounter("a SWIM incarnation"),
            meta: try reader.meta())
        let body: Body =
            switch kind {
            case .ping: .ping(try reader.varint())
            case .ack: .ack(try reader.varint())
            case .pingRequest: .pingRequest(try reader.varint(), target: try NodeID(from: &reader))
            case .nack: .nack(try reader.varint())
            case .gossip: .gossip
            case .pull: .pull
            case .push: .push
            }
        let limit = kind == .pull || kind == .push ? statesMax : updatesMax
        let count = try reader.count("rumours", limit: limit)
        var rumours: [GossipUpdate] = []
        // An update takes at least four bytes. This limit prevents a corrupt count from causing a large
        // allocation.
        rumours.reserveCapacity(min(count, reader.remaining / 4))
        for _ in 0..<count { rumours.append(try reader.gossipUpdate()) }
        try reader.finish()
        return SwimMessage(sender: sender, body: body, rumours: rumours)
    }

    private var kind: Kind {
        switch body {
        case .ping: .ping
        case .ack: .ack
        case .pingRequest: .pingRequest
        case .nack: .nack
        case .gossip: .gossip
        case .pull: .pull
        case .push: .push
        }
    }
}

extension ByteWriter {
    fileprivate mutating func meta(_ meta: NodeMeta) {
        varint(meta.revision)
        varint(meta.mapVersion)
        byte(meta.health)
        varint(UInt64(meta.backlogKiB))
        bool(meta.isIsolated)
    }

    fileprivate mutating func gossipUpdate(_ rumour: GossipUpdate) {
        byte(rumour.status.state.rawValue)
        varint(rumour.node.rawValue)
        varint(UInt64(rumour.incarnation.rawValue))
        varint(rumour.swimIncarnation)
        switch rumour.content {
        case .alive(let meta): self.meta(meta)
        case .suspect(let accuser), .unreachable(let accuser): varint(accuser.rawValue)
        case .left: break
        }
    }
}

extension ByteReader {
    fileprivate mutating func meta() throws(WireError) -> NodeMeta {
        let revision = try varint().validatedCounter("a revision")
        let mapVersion = try varint()
        let health = try byte()
        guard health <= NodeMeta.healthMax else {
            throw .tooLarge(what: "health", value: UInt64(health), limit: UInt64(NodeMeta.healthMax))
        }
        guard let backlog = UInt32(exactly: try varint()) else { throw .integerOverflow }
        var meta = NodeMeta(mapVersion: mapVersion, health: health, backlog: backlog)
        meta.revision = revision
        meta.isIsolated = try bool()
        return meta
    }

    fileprivate mutating func gossipUpdate() throws(WireError) -> GossipUpdate {
        let state: MemberState = try tag("member state")
        let node = try NodeID(from: &self)
        let incarnation = try Incarnation(from: &self)
        let swimIncarnation = try varint().validatedCounter("a SWIM incarnation")
        let content: GossipUpdate.Content =
            switch state {
            case .alive: .alive(try meta())
            case .suspect: .suspect(by: try NodeID(from: &self))
            case .unreachable: .unreachable(by: try NodeID(from: &self))
            case .left: .left
            }
        return GossipUpdate(
            node: node, incarnation: incarnation, swimIncarnation: swimIncarnation, content: content)
    }
}
