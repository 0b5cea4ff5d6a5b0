import ApusBase

@testable import ApusClusterCore

extension FuzzTarget {
    static let comparisonMessage = FuzzTarget(
        "ComparisonMessage",
        corpus: [[1, 4, 1, 5, 1, 6], [1, 4, 3, 1, 2], [1, 4, 2] + [UInt8](repeating: 0, count: 19)]
    ) { bytes in
        guard let message = try? ComparisonMessage.decode(bytes) else { return nil }
        return (try? ComparisonMessage.decode(message.encoded())) == message ? nil : "a message changed"
    }

    /// Checks that a decoded request is unchanged after encoding and decoding again.
    package static let controlRequest = FuzzTarget("ControlRequest", corpus: requests.map { $0.encoded() }) {
        bytes in
        guard let request = try? ControlRequest.decode(bytes) else { return nil }
        return (try? ControlRequest.decode(request.encoded())) == request
            ? nil : "a request changed on its way: \(request)"
    }

    /// Checks that a decoded reply is unchanged after encoding and decoding again.
    package static let controlReply = FuzzTarget("ControlReply", corpus: replies.map { $0.encoded() }) {
        bytes in
        guard let reply = try? ControlReply.decode(bytes) else { return nil }
        return (try? ControlReply.decode(reply.encoded())) == reply
            ? nil : "a reply changed on its way: \(reply)"
    }

    /// Checks that a decoded format status is unchanged after encoding and decoding again.
    package static let formatStatus = FuzzTarget(
        "FormatStatus",
        corpus: [
            FormatStatus(release: "0.3.0", supported: .v3, automatic: .v2).encoded(),
            [1, 1, 49, 6, 6, 1, 1, 0, 2, 3, 4, 1, 5, 1, 7, 8, 9, 1, 4],
        ]
    ) { bytes in
        guard let status = try? FormatStatus.decode(bytes) else { return nil }
        return (try? FormatStatus.decode(status.encoded())) == status ? nil : "a status changed: \(status)"
    }

    private static let instance = NodeIncarnation(
        node: NodeID(rawValue: 1), incarnation: Incarnation(rawValue: 2), store: StoreID(high: 3, low: 4))

    private static let requests: [ControlRequest] = [
        .init(id: 1, body: .map(after: MapVersion(rawValue: 2))),
        .init(id: .max, body: .voters(.promote(instance.replica))),
        .init(
            id: 0,
            body: .heartbeat(
                Heartbeat(
                    instance: instance,
                    complaints: [.init(node: instance.node, incarnation: instance.incarnation)],
                    silences: [.init(node: instance.node, incarnation: instance.incarnation, ticks: 300)]))),
        .init(
            id: 0, body: .heartbeat(Heartbeat(instance: instance, condition: .init(isDelayingHandover: true)))
        ),
        .init(
            id: 3, body: .commands([.confirm(instance), .drain(instance.node, instance.incarnation, true)])),
        .init(id: 4, body: .commands([.raiseFormatVersion(.v3, members: [instance.replica])])),
    ]

    private static let replies: [ControlReply] = {
        let refusals: [CommandRejection] = [
            .full, .staleIncarnation(instance), .rolledBack(held: instance.incarnation),
            .storeOfAnotherNode(instance.node),
        ]
        let outcomes = [.accepted, .registered(instance)] + refusals.map { Outcome.refused($0) }
        let bodies: [ControlReply.Body] = [
            .outcomes(outcomes, version: MapVersion(rawValue: 9)),
            .map(mapUpdate.corpus.compactMap { try? MapUpdate.decode($0) }),
            .votersChanged, .notLeader(instance.node), .unavailable(.notLeader(leader: instance.replica)),
            .unavailable(nil),
        ]
        return bodies.map { ControlReply(id: 7, body: $0) }
    }()
}
