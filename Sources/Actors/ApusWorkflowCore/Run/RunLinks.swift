import ApusBase

/// The addresses of a run's parent and callers. The actors that the run itself calls are found in its
/// history.
package struct RunLinks: Hashable, Sendable {
    /// The maximum number of callers. Later callers are not recorded, so that a popular actor does not keep
    /// rewriting its run record.
    package static let callersMax = 16

    /// The actor whose run started this run as its child.
    package internal(set) var parent: String?
    /// The addresses of the first `callersMax` actors that called this actor or sent it a message.
    package internal(set) var callers: [String]

    package init(parent: String? = nil, callers: [String] = []) {
        self.parent = parent
        self.callers = callers
    }

    var isEmpty: Bool { parent == nil && callers.isEmpty }

    func write(to writer: inout ByteWriter) {
        writer.optional(parent) { $0.string($1) }
        writer.varint(callers.count)
        for caller in callers { writer.string(caller) }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        self.init(parent: try reader.optional { reader throws(WireError) in try reader.string() })
        for _ in 0..<(try reader.count("callers", limit: Self.callersMax)) {
            callers.append(try reader.string())
        }
    }
}

extension RunCore {
    /// Stores the address of the actor whose run started this run.
    package mutating func addLink(parent: String) {
        record.links.parent = parent
        isChanged = true
    }

    /// Stores the address of a calling actor, unless it is known or the list is full.
    package mutating func addLink(caller: @autoclosure () -> String) {
        guard record.links.callers.count < RunLinks.callersMax else { return }
        let address = caller()
        guard !record.links.callers.contains(address) else { return }
        record.links.callers.append(address)
        isChanged = true
    }
}
