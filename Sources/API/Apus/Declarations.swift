import Synchronization

/// Gives each declaration a unique identity and a nonzero size. Key paths to zero-sized properties all
/// compare equal, so they could not distinguish declarations.
package final class Identity: Sendable {
    package init() {}
}

/// An action, queue, event, signal, schedule or search attribute in a `Declarations` group.
package protocol NamedDeclaration: Sendable {
    var identity: Identity { get }
    var explicitName: String? { get }
    /// The declaration's original name, if it was renamed. Its data is still stored under this name.
    var formerName: String? { get }
    var access: ActionAccess { get }
}

extension NamedDeclaration {
    package var formerName: String? { nil }
    package var access: ActionAccess { .public }
}

/// Specifies which callers may invoke an action or a query, or send to a queue.
public enum ActionAccess: Sendable {
    /// Clients, schedules and other actors have access.
    case `public`
    /// Only schedules, webhooks and actors have access. A client receives `access.forbidden`.
    case `internal`
}

/// A durable queue that the actor's run consumes. Declare it as ``Queue`` or ``CompletableQueue``.
public struct QueueOf<Body: Codable & Sendable, Reply: Codable & Sendable>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    package let formerName: String?
    package let access: ActionAccess
    package var rules: QueueRules

    /// Declares a queue.
    /// - Parameters:
    ///   - name: The queue's name. The default is the name of the property.
    ///   - formerly: The queue's name before a rename. Messages stay stored under it, and both names work.
    ///   - access: Pass `.internal` to accept messages only from actors and the kind's webhooks.
    ///   - capacity: The number of waiting messages at which clients are rejected with `queue.full`.
    ///   - messageBytesMax: The maximum size of a message as JSON.
    ///   - attempts: The maximum number of deliveries. A message is redelivered if the code that handles it
    ///     throws before completing it. After the last attempt, a waiting sender receives the error.
    ///   - visibility: The delay before a message is redelivered.
    ///   - deadLetter: The name of a queue with the same body type that receives messages with no attempts
    ///     left, even if it is full. Its `retention` limits how long they stay. By default, such messages are
    ///     kept for 30 days in the queue `NAME:failed`.
    ///   - retention: The maximum time that a message waits. An older message is dropped when the queue is
    ///     next used, and a waiting sender receives `queue.message_expired`. The default is no limit.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public, capacity: Int = 1_000,
        messageBytesMax: Int = 64 << 10,
        attempts: Int = 1, visibility: Duration = .zero, deadLetter: String? = nil,
        retention: Duration? = nil
    ) {
        (explicitName, formerName) = (name, formerly)
        self.access = access
        rules = QueueRules(
            capacity: max(1, capacity), messageBytesMax: max(2, messageBytesMax),
            attemptsMax: max(1, attempts),
            visibilityTimeout: visibility, deadLetterQueue: deadLetter, retention: retention)
    }
}

/// The limits and redelivery settings of a queue (A30).
package struct QueueRules: Sendable {
    package var capacity: Int
    package var messageBytesMax: Int
    package var attemptsMax: Int
    package var visibilityTimeout: Duration
    package var deadLetterQueue: String?
    package var retention: Duration?
}

/// A queue whose messages have no reply.
///
/// ```swift
/// struct Queues: Declarations { let approvals = Queue<Bool>() }
///
/// // In `run`:
/// let isApproved = try await workflow.next("approval", from: \.approvals).body
/// ```
public typealias Queue<Body: Codable & Sendable> = QueueOf<Body, Never>
/// A queue whose senders can wait for a reply.
///
/// ```swift
/// struct Queues: Declarations { let quotes = CompletableQueue<String, Int>() }
///
/// // In `run`:
/// let request = try await workflow.next("quote", from: \.quotes)
/// try await request.complete(900)
/// ```
public typealias CompletableQueue<Body: Codable & Sendable, Reply: Codable & Sendable> = QueueOf<Body, Reply>

/// A notification that an actor broadcasts to its subscribers.
///
/// ```swift
/// struct Events: Declarations { let moved = Event<String>(retained: 1) }
///
/// // In a turn:
/// turn.broadcast(\.moved, "warehouse")
/// ```
public struct Event<Payload: Codable & Sendable>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    package let retained: Int

    /// Declares an event.
    /// - Parameters:
    ///   - name: The event's name. The default is the name of the property.
    ///   - retained: The number of recent events, up to 1,000, that are stored and sent to each new
    ///     subscriber.
    public init(name: String? = nil, retained: Int = 0) {
        explicitName = name
        self.retained = min(max(0, retained), 1_000)
    }
}

package protocol EventDeclaration: NamedDeclaration {
    var retained: Int { get }
}

extension Event: EventDeclaration {}

/// A named entry point that changes an actor in one turn. Inside an actor, write `Action`.
///
/// ```swift
/// let increment = Action<Int, Int> { turn, amount in
///     turn.state.count += amount
///     return turn.state.count
/// }
/// ```
public struct ActorAction<Definition: DurableActor, Input: Codable & Sendable, Output: Codable & Sendable>:
    Sendable, NamedDeclaration
{
    package let identity = Identity()
    package let explicitName: String?
    package let formerName: String?
    package let access: ActionAccess
    package let body: @Sendable (inout Turn<Definition>, Input) throws -> Output

    /// Declares an action with an input and an output. `name` defaults to the property's name.
    ///
    /// If you rename the action, pass the old name as `formerly`. Existing schedules keep working, and
    /// callers can use either name.
    // Disfavored so that the overload without a result wins when both apply.
    @_disfavoredOverload
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (inout Turn<Definition>, Input) throws -> Output
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        self.body = body
    }
}

extension ActorAction where Input == NoInput {
    /// Declares an action without an input.
    // Disfavored so that a closure returning `Void` selects the next initializer when the generic arguments
    // are explicit.
    @_disfavoredOverload
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Output
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        self.body = { turn, _ in try body(&turn) }
    }
}

extension ActorAction where Input == NoInput, Output: EmptyOutput {
    /// Declares an action without an input or an output.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        self.body = { turn, _ in
            try body(&turn)
            return Output()
        }
    }
}

extension ActorAction where Input == NoInput, Output == NoOutput {
    /// Declares an action without an input or an output.
    // Disfavored so that a single-expression closure selects the overload that returns its value.
    @_disfavoredOverload
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        self.body = { turn, _ in
            try body(&turn)
            return NoOutput()
        }
    }
}

extension ActorAction where Output == NoOutput {
    /// Declares an action without an output.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (inout Turn<Definition>, Input) throws -> Void
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        self.body = { turn, input in
            try body(&turn, input)
            return NoOutput()
        }
    }
}

/// An output that an action does not need to return explicitly. Only ``NoOutput`` conforms.
public protocol EmptyOutput: Codable, Sendable {
    init()
}

/// The output of an action that returns nothing.
public struct NoOutput: EmptyOutput {
    /// Creates the empty value.
    public init() {}
    public init(from decoder: any Decoder) throws {}
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encodeNil()
    }
}

/// A named, read-only entry point of an actor. Inside an actor, write `Query`.
///
/// ```swift
/// let count = Query<Int> { view in view.state.count }
/// ```
public struct ActorQuery<Definition: DurableActor, Output: Codable & Sendable>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    package let formerName: String?
    package let access: ActionAccess
    package let body: @Sendable (ActorView<Definition>) throws -> Output

    /// Declares a query. `name` defaults to the property's name.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (ActorView<Definition>) throws -> Output
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        self.body = body
    }
}

/// One shared instance of a group of declarations, and the names of its members.
package struct DeclarationTable<Group: Declarations>: Sendable {
    package let group: Group
    private let names: [ObjectIdentifier: String]
    /// The members in the order of their declaration, with their stored names.
    package let members: [(name: String, declared: any NamedDeclaration)]
    /// Maps the current name of each renamed member to its former name, which storage uses.
    let formerNames: [String: String]

    init() {
        let group = Group()
        let current = Self.members(of: group)
        members = current.map { ($0.declared.formerName ?? $0.name, $0.declared) }
        formerNames = Dictionary(
            current.compactMap { member in member.declared.formerName.map { (member.name, $0) } },
            uniquingKeysWith: { first, _ in first })
        names = Dictionary(
            members.map { (ObjectIdentifier($0.declared.identity), $0.name) },
            uniquingKeysWith: { first, _ in first })
        self.group = group
    }

    /// Returns the members of a group, including those of the groups that it contains.
    private static func members(
        of group: any Declarations
    ) -> [(name: String, declared: any NamedDeclaration)] {
        Mirror(reflecting: group).children.flatMap {
            child -> [(name: String, declared: any NamedDeclaration)] in
            guard let declared = child.value as? any NamedDeclaration, let label = child.label else {
                return (child.value as? any Declarations).map(members(of:)) ?? []
            }
            return [(declared.explicitName ?? label, declared)]
        }
    }

    /// Returns the name of a member.
    /// - Throws: `request.malformed` for a computed property, which creates a new, unnamed declaration on
    ///   each access.
    package func name<Member: NamedDeclaration>(_ path: KeyPath<Group, Member>) throws(ActorError) -> String {
        guard let name = names[ObjectIdentifier(group[keyPath: path].identity)] else {
            throw .badRequest(
                "a declaration of \(String(reflecting: Group.self)) is a computed property: write "
                    + "`let name = …`, not `var name: … { … }`")
        }
        return name
    }

    package static var shared: DeclarationTable { DeclarationTables.table(of: Group.self) }
}

private enum DeclarationTables {
    static let cache = Mutex<[ObjectIdentifier: any Sendable]>([:])

    static func table<Group: Declarations>(of type: Group.Type) -> DeclarationTable<Group> {
        if let table = cache.withLock({ $0[ObjectIdentifier(type)] }) as? DeclarationTable<Group> {
            return table
        }
        // Create the table outside the lock, because the initializer is user code. If two threads race, both
        // use the table that was cached first.
        let made = DeclarationTable<Group>()
        return cache.withLock { tables in
            if let table = tables[ObjectIdentifier(type)] as? DeclarationTable<Group> { return table }
            tables[ObjectIdentifier(type)] = made
            return made
        }
    }
}
