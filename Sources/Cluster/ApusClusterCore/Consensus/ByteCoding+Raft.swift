import ApusBase

extension ByteWriter {
    mutating func position(_ position: Raft.Position) {
        varint(position.term)
        varint(position.index)
    }

    mutating func configuration(_ configuration: Raft.Configuration) {
        values(configuration.voters)
        values(configuration.learners)
    }

    mutating func entry(_ entry: Raft.Entry) {
        position(entry.position)
        switch entry.payload {
        case .noop: byte(0)
        case .command(let bytes):
            byte(1)
            blob(bytes)
        case .configuration(let configuration):
            byte(2)
            self.configuration(configuration)
        }
    }
}

extension ByteReader {
    /// Reads a term or an index.
    mutating func number(_ what: String) throws(WireError) -> UInt64 {
        let value = try varint()
        guard value <= Raft.Position.numberMax else {
            throw .tooLong(what: what, count: value, limit: Raft.Position.numberMax)
        }
        return value
    }

    mutating func position() throws(WireError) -> Raft.Position {
        Raft.Position(term: try number("term"), index: try number("index"))
    }

    mutating func configuration() throws(WireError) -> Raft.Configuration {
        let voters: [Raft.Member] = try values("voters", limit: Raft.Configuration.membersMax)
        let learners: [Raft.Member] = try values("learners", limit: Raft.Configuration.membersMax)
        guard let configuration = Raft.Configuration(voters: voters, learners: learners) else {
            throw .invalid("a raft configuration names a node twice or has too many members")
        }
        return configuration
    }

    mutating func entry() throws(WireError) -> Raft.Entry {
        let position = try position()
        switch try byte() {
        case 0: return Raft.Entry(position: position, payload: .noop)
        case 1: return Raft.Entry(position: position, payload: .command(try blob()))
        case 2: return Raft.Entry(position: position, payload: .configuration(try configuration()))
        case let kind: throw .unknown(what: "raft entry kind", value: UInt64(kind))
        }
    }
}
