import Apus
import ApusBase
import ApusCLI
import ApusClient
import ApusGateway
import ApusProtocol
import ApusServer
import Foundation
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import TestSupport
import Testing

/// The permission service for one board. It reads the membership at once, and responds when the test allows.
private final class Membership: Sendable {
    let isMember = Atomic(true)
    let lookupCount = Atomic(0)
    let mayRespond = Promise<Void>()

    func lookUp() async throws -> Bool {
        let result = isMember.load(ordering: .sequentiallyConsistent)
        lookupCount.add(1, ordering: .sequentiallyConsistent)
        try await mayRespond.value(within: .seconds(60), "the end of the lookup")
        return result
    }
}

private let memberships = Mutex<[String: Membership]>([:])

private struct Board: DurableActor {
    static let record = DurableStream<String>("record")
    struct State: DurableState { var last = "" }
    struct Queues: Declarations {
        let close = Queue<String>()
        let question = QueueOf<String, String>()
    }
    struct Events: Declarations {
        let note = Event<String>()
        let announcement = Event<String>(retained: 1)
    }
    struct Actions: Declarations {
        let post = Action<String, NoOutput> { turn, text in
            turn.state.last = text
            turn.broadcast(\.note, text)
            turn.broadcast(\.announcement, "public")
            turn.append(text, to: record)
        }
        let remove = Action<String, NoOutput> { turn, user in turn.disconnect(.user(user)) }
        let delete = Action<NoInput, NoOutput> { turn, _ in turn.destroy() }
        let poll = AsyncAction<NoInput, String> { context, _ in try await awaitSecret(context) }
        let leave = AsyncAction<NoInput, NoOutput> { context, _ in
            memberships.withLock { $0[context.key.parts[0]] = nil }
            try await context.turn { $0.disconnect(.sender) }
            return NoOutput()
        }
        let tail = StreamAction<NoInput, String> { context, stream in
            for try await event in context.events(of: record) {
                if case .value(let text, _) = event.kind { try await stream.yield(text) }
            }
        }
    }

    static func awaitSecret(_ context: ActionContext<Self>) async throws -> String {
        _ = try await context.wait(within: .seconds(50)) { $0.last == "secret" }
        return try await context.state.last
    }

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
        if turn.key.parts[0].hasPrefix("renamed") { connection.user = "Guest" }
    }

    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        if context.key.parts[0].hasPrefix("polling") { return .text(try await Self.awaitSecret(context)) }
        return .eventStream { writer in
            for try await event in context.events(of: Self.record) {
                if case .value(let text, _) = event.kind { try await writer.event(text) }
            }
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let text = try await workflow.next("close", from: \.close).body
        if workflow.key.parts[0].hasPrefix("asking") {
            try await workflow.next("question", from: \.question).complete(text)
        }
        return text
    }

    func authorize(_ caller: Caller, _ request: AccessRequest) async throws -> Bool {
        if request.operation == .subscribe(event: "announcement") { return true }
        return try await memberships.withLock { $0[request.key.parts[0]] }?.lookUp() ?? false
    }
}

private struct Boards: Registry { let board = Board() }

/// A way to receive the data of a board.
private enum View: CaseIterable {
    case connection, subscription, changes, stream, streamingAction, run
    case httpEvents, httpChanges, httpStream, httpStreamingAction, httpRun, onRequest
    /// A connection whose `user` is not the name of the caller.
    case renamedConnection
    case waitingAction, queueRequest, httpWaitingAction, httpQueueRequest, waitingOnRequest

    /// The views that stay open when the actor is destroyed.
    static let subscriptions: [View] = [.subscription, .changes, .httpEvents, .httpChanges]

    var awaitsRun: Bool { [.run, .httpRun, .queueRequest, .httpQueueRequest].contains(self) }
    var hasOneResult: Bool {
        awaitsRun || [.waitingAction, .httpWaitingAction, .waitingOnRequest].contains(self)
    }

    /// Selects the board's behavior.
    var keyPrefix: String {
        switch self {
        case .renamedConnection: "renamed"
        case .queueRequest, .httpQueueRequest: "asking"
        case .waitingOnRequest: "polling"
        default: ""
        }
    }
}

/// The time at which the actor disconnects the user.
private enum Moment: CaseIterable {
    case beforeAuthorize, duringAuthorize, afterOpening
    /// The user's socket already has a subscription to the actor, which stays allowed.
    case duringAuthorizeOfSecondView
}

/// One user's view of a new board.
private final class Viewer: Sendable {
    let membership = Membership()
    private let key: String
    private let view: View
    private let node: BoardNode
    private let socket: ApusConnection
    private let received = Mutex("")
    private let hasEnded = Atomic(false)

    init(_ view: View, on node: BoardNode) {
        key = view.keyPrefix + UUID().uuidString
        self.view = view
        self.node = node
        var configuration = ClientConfiguration()
        configuration.accessToken = node.userToken
        socket = ApusConnection(host: "127.0.0.1", port: node.port, configuration: configuration)
        memberships.withLock { $0[key] = membership }
    }

    var lookupCount: Int { membership.lookupCount.load(ordering: .sequentiallyConsistent) }
    private var address: ActorAddress { get throws { try #require(ActorAddress(path: "board/" + key)) } }

    /// Sends a request as the operator, whom `authorize` does not check.
    func send(_ path: String, _ body: String) async throws {
        _ = try await node.http.send(.POST, "/v2/actors/board/\(key)/\(path)", Array(body.utf8))
    }

    func announcements() throws -> AsyncThrowingStream<EventDelivery, any Error> {
        socket.events(try address, "announcement")
    }

    /// Opens the view, and returns when `authorize` has read the membership.
    func open() async throws -> Task<Void, Never> {
        let task = Task {
            try? await read()
            hasEnded.store(true, ordering: .sequentiallyConsistent)
        }
        try await waitUntil("the lookup") { lookupCount > 0 }
        return task
    }

    /// Publishes a text until the view has received it or has ended, and returns whether it was received.
    func receives(_ text: String) async throws -> Bool {
        var isReceived: Bool { received.withLock { $0.contains(text) } }
        if view.awaitsRun { try await send("queues/close", #"{"body":"\#(text)"}"#) }
        try await waitUntil("\(text), or the end of \(view)") {
            if !view.awaitsRun { try await send("actions/post", "\"\(text)\"") }
            return isReceived || hasEnded.load(ordering: .sequentiallyConsistent)
        }
        return isReceived
    }

    func call(_ action: String) async throws -> Payload { try await socket.call(try address, action) }

    func close() async { await socket.close() }

    private func read() async throws {
        switch view {
        case .connection, .renamedConnection: try await readStream("apus:connect", Payload(#"{"number":1}"#))
        case .subscription: try await readEvents("note")
        case .changes: try await readEvents("@changes")
        case .stream: try await readStream("apus:stream", Payload(#"{"name":"record"}"#))
        case .streamingAction: try await readStream("tail", .null)
        case .run: append(try await socket.perform(.awaitRun, on: try address).text)
        case .httpEvents: try await readHTTP("GET", "events/note")
        case .httpChanges: try await readHTTP("GET", "events/@changes")
        case .httpStream: try await readHTTP("GET", "streams/record")
        case .httpStreamingAction: try await readHTTP("POST", "actions/tail")
        case .httpRun: try await readHTTP("POST", "await")
        case .onRequest, .waitingOnRequest: try await readHTTP("GET", "request/feed")
        case .waitingAction: append(try await call("poll").text)
        case .queueRequest:
            append(try await socket.request(try address, "question", Payload(#""?""#))?.text ?? "")
        case .httpWaitingAction: try await readHTTP("POST", "actions/poll")
        case .httpQueueRequest: try await readHTTP("POST", "queues/question", #"{"body":"?","wait":true}"#)
        }
    }

    private func append(_ text: String) { received.withLock { $0 += text } }

    private func readEvents(_ name: String) async throws {
        for try await event in socket.events(try address, name) { append(event.payload.text) }
    }

    private func readStream(_ action: String, _ input: Payload) async throws {
        for try await value in socket.stream(try address, action, input) { append(value.payload.text) }
    }

    private func readHTTP(_ method: String, _ path: String, _ body: String = "") async throws {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: node.port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        let head = [
            "\(method) /v2/actors/board/\(key)/\(path) HTTP/1.1", "host: localhost", "connection: close",
            "authorization: Bearer \(node.userToken)", "content-length: \(body.utf8.count)", "", body,
        ]
        try await channel.executeThenClose { inbound, outbound in
            try await outbound.write(ByteBuffer(string: head.joined(separator: "\r\n")))
            for try await bytes in inbound { append(String(buffer: bytes)) }
        }
    }
}

/// A node with a token for the user `eve`.
private struct BoardNode {
    let port: Int
    let http: NodeConnection
    let userToken: String

    static func with(_ body: (BoardNode) async throws -> Void) async throws {
        let operatorToken = String(repeating: "k", count: 40)
        var configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        try configuration.gateway.access.require(operatorToken: operatorToken)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let node = try await Node.start(Boards(), configuration: configuration, logger: logger) {
            Issue.record($0)
        }
        do {
            let http = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port), token: operatorToken)
            let request = Array(#"{"name":"eve","may":["call","follow"]}"#.utf8)
            let created: TokenDocument = try http.decode(from: await http.send(.POST, "/access", request))
            try await body(BoardNode(port: node.port, http: http, userToken: try #require(created.token)))
        } catch { Issue.record(error) }
        try await node.stop()
    }

    /// Disconnects the user at a moment, and checks that the view receives later data only for a member.
    func check(_ view: View, disconnecting moment: Moment, staysMember: Bool) async throws {
        let viewer = Viewer(view, on: self)
        func disconnect() async throws {
            viewer.membership.isMember.store(staysMember, ordering: .sequentiallyConsistent)
            try await viewer.send("actions/remove", #""eve""#)
        }
        try await viewer.send("actions/post", #""first""#)
        var announcements: AsyncThrowingStream<EventDelivery, any Error>.Iterator?
        if moment == .duringAuthorizeOfSecondView {
            announcements = try viewer.announcements().makeAsyncIterator()
            #expect(try await announcements?.next() != nil)
        }
        if moment == .beforeAuthorize { try await disconnect() }
        let reading = try await viewer.open()
        if moment == .afterOpening {
            viewer.membership.mayRespond.fulfil(())
            if !view.hasOneResult { #expect(try await viewer.receives("welcome"), "\(view)") }
            #expect(viewer.lookupCount == 1, "\(view) is authorized once without a disconnection")
        }
        if moment != .beforeAuthorize { try await disconnect() }
        try await viewer.send("actions/post", #""secret""#)
        viewer.membership.mayRespond.fulfil(())
        let isClosedByActor = view == .connection && moment == .afterOpening
        let isExpected = staysMember && !isClosedByActor
        #expect(try await viewer.receives("secret") == isExpected, "\(view), \(moment)")
        withExtendedLifetime(announcements) {}
        reading.cancel()
        await viewer.close()
    }

    /// Replaces the actor, and checks that the view receives the new actor's data only for a member.
    func checkReplacement(seenBy view: View, staysMember: Bool) async throws {
        let viewer = Viewer(view, on: self)
        viewer.membership.mayRespond.fulfil(())
        try await viewer.send("actions/post", #""first""#)
        let reading = try await viewer.open()
        #expect(try await viewer.receives("welcome"), "\(view)")
        try await viewer.send("actions/delete", "null")
        viewer.membership.isMember.store(staysMember, ordering: .sequentiallyConsistent)
        #expect(try await viewer.receives("secret") == staysMember, "\(view)")
        reading.cancel()
        await viewer.close()
    }
}

@Suite("Removal of a member", .timeLimit(.minutes(5)))
struct MemberRemovalTests {
    @Test("A232: after a disconnect, each view receives data only for a member", arguments: [false, true])
    func viewsNeedMembership(staysMember: Bool) async throws {
        try await BoardNode.with { node in
            for view in View.allCases {
                for moment in Moment.allCases {
                    try await node.check(view, disconnecting: moment, staysMember: staysMember)
                }
            }
        }
    }

    @Test("An action without output confirms that its own caller has left")
    func memberCanLeave() async throws {
        try await BoardNode.with { node in
            let viewer = Viewer(.waitingAction, on: node)
            viewer.membership.mayRespond.fulfil(())
            let output = try await viewer.call("leave")
            #expect(output == .null)
            await #expect(throws: ClientError.self) { try await viewer.call("poll") }
            await viewer.close()
        }
    }

    @Test("A232: a subscription receives a new actor's data only for a member", arguments: [false, true])
    func newActorNeedsMembership(staysMember: Bool) async throws {
        try await BoardNode.with { node in
            for view in View.subscriptions {
                try await node.checkReplacement(seenBy: view, staysMember: staysMember)
            }
        }
    }
}
