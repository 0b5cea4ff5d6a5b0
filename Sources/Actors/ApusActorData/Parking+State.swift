import ApusWorkflowCore

extension Parking {
    package static let unreadableStatePrefix: String =
        "the stored state cannot be decoded as the kind's State type: "

    package var hasUnreadableState: Bool { reason.hasPrefix(Self.unreadableStatePrefix) }
}
