/// The reason why a default dead-letter queue rejects messages.
enum DeadLetterRejection {
    case lowDiskSpace
    case full

    func cause(in queue: String) -> String {
        switch self {
        case .lowDiskSpace: "queue \"\(queue)\" is full while disk space is low"
        case .full: "queue \"\(queue)\" is full (--max-queue-size)"
        }
    }

    var remedy: String {
        switch self {
        case .lowDiskSpace: "free disk space"
        case .full: "redeliver some of its messages"
        }
    }
}
