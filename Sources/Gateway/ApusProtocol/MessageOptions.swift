/// The delivery options of a queued message: its delay, priority and deduplication key.
public struct MessageOptions: Hashable, Sendable {
    /// The delay before the message can be received, in milliseconds.
    public var delayMillis: UInt64
    /// The priority, from 0 to 9. Messages with a higher priority are received first.
    public var priority: UInt8
    /// A key that deduplicates messages to one queue for 24 hours, regardless of the sender. A duplicate gets
    /// the original response. A `send` and a `request` with the same key are not duplicates of each other.
    public var deduplicationKey: String?

    /// The highest valid priority.
    public static let priorityMax: UInt8 = 9
    /// The maximum length of a deduplication key, in bytes.
    public static let keyBytesMax = 255

    /// Creates options. Each parameter sets the property of the same name.
    public init(delayMillis: UInt64 = 0, priority: UInt8 = 0, deduplicationKey: String? = nil) {
        self.delayMillis = delayMillis
        self.priority = priority
        self.deduplicationKey = deduplicationKey
    }

    /// Throws `actor.validation_error` if an option is out of range.
    public func validate() throws(ActorError) {
        guard priority <= Self.priorityMax else {
            throw .validation("priority must be between 0 and \(Self.priorityMax)", field: "priority")
        }
        if let key = deduplicationKey, !(1...Self.keyBytesMax ~= key.utf8.count) {
            throw .validation("the key must be 1 to \(Self.keyBytesMax) bytes long", field: "dedupKey")
        }
    }
}
