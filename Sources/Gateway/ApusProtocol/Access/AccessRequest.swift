import ApusBase

/// A client's request to access an actor, as passed to the actor's `authorize` function.
///
/// A request has the same form whether it arrives over HTTP, WebSocket or server-sent events.
public struct AccessRequest: Hashable, Sendable {
    /// The operations that `authorize` can allow or reject.
    public enum Operation: Hashable, Sendable {
        /// Creates the actor, or ensures that it exists. Actions and messages also create an actor, without a
        /// separate `create` request.
        case create
        /// Calls the named action or query.
        case action(String)
        /// Sends a message to a queue, with or without waiting for its completion.
        case send(queue: String)
        /// Subscribes to the named event, or reads the named durable stream.
        case subscribe(event: String)
        /// Waits for the run's result.
        case awaitRun
        /// Reads the actor's state, history, changes or database.
        case read

        /// Sends an HTTP request to `onRequest`. This value is an `.action` with a reserved name, so match it
        /// before `.action` in a `switch` statement.
        public static let httpRequest = action("@request")
        /// Opens or closes a connection, or sends a signal through it. This value is an `.action` with a
        /// reserved name, so match it before `.action` in a `switch` statement.
        public static let connect = action("@connect")
        /// Cancels the run with a token that has the `cancel` scope. This value is an `.action` with a
        /// reserved name, so match it before `.action` in a `switch` statement.
        public static let cancelRun = action("@cancel")
        /// Uploads a blob. This value is an `.action` with a reserved name, so match it before `.action` in a
        /// `switch` statement.
        public static let upload: Self = action("@upload")
        /// Downloads a blob. This value is an `.action` with a reserved name, so match it before `.action` in
        /// a `switch` statement.
        public static let download: Self = action("@download")

        /// The name that identifies this operation in a JWT's list of allowed operations, such as
        /// `action:add`.
        package var permission: String {
            switch self {
            case .create: "create"
            case .action(let name): name.hasPrefix("@") ? String(name.dropFirst()) : "action:\(name)"
            case .send(let queue): "queue:\(queue)"
            case .subscribe(let event): "event:\(event)"
            case .awaitRun: "await"
            case .read: "read"
            }
        }
    }

    /// The method and the path of a request to `onRequest`.
    public struct HTTP: Hashable, Sendable {
        /// The method, such as `GET`.
        public var method: String
        /// The percent-decoded path segments that `onRequest` receives. They exclude the part of the URL that
        /// identifies the actor.
        public var path: [String]

        /// Describes an HTTP request by its method and path segments.
        public init(method: String, path: [String]) {
            self.method = method
            self.path = path
        }
    }

    /// The key of the target actor. The actor may not exist yet.
    public var key: ActorKey
    /// The requested operation.
    public var operation: Operation
    /// The HTTP method and path if `operation` is `.httpRequest`, or `nil` for other operations.
    public var http: HTTP?

    /// Creates a request to perform `operation` on the actor with the given key.
    public init(key: ActorKey, operation: Operation) {
        self.key = key
        self.operation = operation
    }

    /// Creates an `.httpRequest` request for the actor with the given key.
    public init(key: ActorKey, http: HTTP) {
        self.key = key
        operation = .httpRequest
        self.http = http
    }
}
