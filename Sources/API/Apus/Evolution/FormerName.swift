/// The former name of a kind or a schedule.
///
/// ```swift
/// let formerNames: [FormerName] = [
///     .kind("issue", formerly: "ticket"), .schedule("digest", formerly: "report"),
/// ]
/// ```
///
/// Data stays stored under the former name, so that old and new code can share it during a rolling deploy and
/// after a rollback. Keep the declaration for as long as that data exists.
public struct FormerName: Sendable {
    enum Subject { case kind, schedule }

    let subject: Subject
    let current: String
    let former: String

    /// Declares that the registry property `name` was renamed from `formerly`.
    public static func kind(_ name: String, formerly: String) -> FormerName {
        FormerName(subject: .kind, current: name, former: formerly)
    }

    /// Declares that the schedule `name` was renamed from `formerly`.
    public static func schedule(_ name: String, formerly: String) -> FormerName {
        FormerName(subject: .schedule, current: name, former: formerly)
    }
}

extension DurableActor {
    /// By default, nothing is renamed.
    public var formerNames: [FormerName] { DefaultSetting.value([], of: Self.self) }

    /// Returns the name under which this kind is stored: its former name if it was renamed, or else the
    /// registry property name `label`.
    func storedKindName(for label: String) -> String {
        formerNames.first { $0.subject == .kind && $0.current == label }?.former ?? label
    }
}
