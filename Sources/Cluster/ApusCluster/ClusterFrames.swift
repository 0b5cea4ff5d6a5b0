import ApusClusterCore

/// The kinds of frames that cluster nodes exchange, and the lane that carries each kind.
enum ClusterFrames {
    static let controlRequest = FrameKind(rawValue: 16)
    static let controlReply = FrameKind(rawValue: 17)
    static let raft = FrameKind(rawValue: 18)
    static let handover = FrameKind(rawValue: 19)
    static let gossip = FrameKind(rawValue: 20)
    static let formatStatus = FrameKind(rawValue: 21)
    static let replication = FrameKind(rawValue: 24)
    static let release = FrameKind(rawValue: 28)
    static let releaseResponse = FrameKind(rawValue: 29)
    static let comparison = FrameKind(rawValue: 30)
    static let call = FrameKind(rawValue: 32)
    static let callResponse = FrameKind(rawValue: 33)
    static let messages = FrameKind(rawValue: 34)
    static let messagesResponse = FrameKind(rawValue: 35)
    static let snapshot = FrameKind(rawValue: 40)
    static let snapshotResponse = FrameKind(rawValue: 41)
    static let renewal = FrameKind(rawValue: 42)
    static let renewalResponse = FrameKind(rawValue: 43)
    static let authority = FrameKind(rawValue: 48)
    static let authorityResponse = FrameKind(rawValue: 49)

    static let entries: [FrameCatalog.Entry] = [
        FrameCatalog.Entry(controlRequest, "control.request", on: [.control]),
        FrameCatalog.Entry(controlReply, "control.reply", on: [.control], mayBeLarge: true),
        FrameCatalog.Entry(raft, "control.raft", on: [.control]),
        FrameCatalog.Entry(handover, "control.handover", on: [.control]),
        FrameCatalog.Entry(gossip, "gossip", on: [.control]),
        FrameCatalog.Entry(formatStatus, "format.status", on: [.control]),
        FrameCatalog.Entry(replication, "replication", on: [.data], mayBeLarge: true),
        FrameCatalog.Entry(release, "release", on: [.data]),
        FrameCatalog.Entry(releaseResponse, "release.answer", on: [.data]),
        FrameCatalog.Entry(comparison, "comparison", on: [.data]),
        FrameCatalog.Entry(call, "call", on: [.data]),
        FrameCatalog.Entry(callResponse, "call.answer", on: [.data]),
        FrameCatalog.Entry(messages, "messages", on: [.data]),
        FrameCatalog.Entry(messagesResponse, "messages.answer", on: [.data]),
        FrameCatalog.Entry(snapshot, "snapshot", on: [.bulk]),
        FrameCatalog.Entry(snapshotResponse, "snapshot.answer", on: [.bulk]),
        FrameCatalog.Entry(renewal, "renewal", on: [.bulk]),
        FrameCatalog.Entry(renewalResponse, "renewal.answer", on: [.bulk]),
        FrameCatalog.Entry(authority, "authority", on: [.bulk]),
        FrameCatalog.Entry(authorityResponse, "authority.answer", on: [.bulk]),
    ]
}
