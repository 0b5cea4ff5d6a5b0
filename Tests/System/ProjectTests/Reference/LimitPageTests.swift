import ApusActorCore
import ApusClient
import ApusClusterCore
import ApusGateway
import ApusProtocol
import ApusStorage
import Testing

@testable import Apus
@testable import ApusBase
@testable import ApusRuntime
@testable import ApusWorkflowCore

@Suite("The limits page shows the values in the code")
struct LimitPageTests {
    @Test("Every value is current")
    func everyValueIsCurrent() throws {
        let sections = [
            ("Actors", actors), ("Queues and events", queues), ("Connections to actors", connections),
            ("Workflows", workflows),
            ("Schedules", schedules), ("SQL", sql), ("Requests and connections", requests),
            ("Swift client", client), ("Access tokens", tokens), ("Nodes and clusters", nodes),
        ]
        let lines = sections.flatMap { title, limits in
            let columns = limits.contains { $0.setting != nil } ? 3 : 2
            let rows = limits.map {
                Array([$0.name, $0.value, $0.setting.map { "`\($0)`" } ?? ""].prefix(columns))
            }
            return ["## \(title)", ""]
                + ReferencePage.table(Array(["Limit", "Value", "Setting"].prefix(columns)), rows)
        }
        try ReferencePage("limits").expect(section: "limits", toBe: lines)
    }

    private struct Empty: DurableActor {}

    private var actors: [Limit] {
        let options = ActorOptions()
        return [
            Limit("Kind name", bytes: ActorKind.bytesMax),
            Limit("Parts of a key", ActorKey.partsMax),
            Limit("One part of a key", bytes: ActorKey.partBytesMax),
            Limit("State", bytes: TypedInstance<Empty>.stateBytesMax),
            Limit("Output of an action", bytes: RecordedValue.bytesMax),
            Limit("Levels of nested arrays and objects in a value", JSONScanner.valueDepthMax),
            Limit("All changes of one turn", bytes: RecordAdmission.turnBytesMax),
            Limit(
                "Duration of a turn, or of run code between two operations", options.turnTimeout,
                "ActorOptions.turnTimeout"),
            Limit("Duration of an asynchronous action", options.actionTimeout, "ActorOptions.actionTimeout"),
            Limit("Idle time before hibernation", options.idle, "ActorOptions.idle"),
            Limit("Traps within an hour before quarantine", RunCore.strikesMax),
        ]
    }

    private var queues: [Limit] {
        let rules = Queue<Int>().rules
        return [
            Limit("Messages in a queue", rules.capacity, "Queue(capacity:)"),
            Limit("One message", bytes: rules.messageBytesMax, "Queue(messageBytesMax:)"),
            Limit("Highest message priority", Int(MessageOptions.priorityMax)),
            Limit("Deduplication key of a message", bytes: MessageOptions.keyBytesMax),
            Limit("Messages sent by one turn", QueuePart.messagesPerRecordMax),
            Limit("Total size of those messages to other actors", bytes: RecordedValue.bytesMax),
            Limit(
                "One message or call input to another actor, or output of `workflow.call` or `turn.call`",
                bytes: ActorMessage.payloadBytesMax),
            Limit("Pending messages from one partition to another", OutboxCore.countMax),
            Limit("Total size of those pending messages", bytes: OutboxCore.bytesMax),
            Limit(
                "Size of a queue before messages from other actors return",
                bytes: HostSettings().queueBacklogBytesMax, "--max-queue-size"),
            Limit("Memory of a node for pending messages", bytes: HostSettings().outboxMemoryBytesMax),
            Limit("Undelivered messages in a description", UndeliveredMessages.recentCountMax),
            Limit("One event", bytes: ConnectionLimits.eventBytesMax),
            Limit("All events of one turn", bytes: RecordAdmission.turnBytesMax),
            Limit("Retained events per event name", RetainedEvents.countMax),
            Limit("Total size of those retained events", bytes: RetainedEvents.bytesMax),
            Limit("Blob", bytes: Blob.bytesMax),
            Limit("Unfinished client uploads per actor", BlobPart.clientUploadsMax),
            Limit("Unfinished blobs per actor, including those of running steps", BlobPart.pendingBlobsMax),
            Limit("Durable streams per actor", StreamRegistry.streamsMax),
            Limit("Name of a durable stream", bytes: StreamRegistry.nameBytesMax),
            Limit("One value in a durable stream", bytes: StreamRegistry.valueBytesMax),
            Limit(
                "Retained size of a durable stream", bytes: DurableStream<Int>("a").settings.bytesMax,
                "DurableStream(bytesMax:)"),
        ]
    }

    private var connections: [Limit] {
        let options = ConnectionOptions()
        return [
            Limit("Connections per actor", options.connectionsMax, "ConnectionOptions.connectionsMax"),
            Limit("Grace period", options.gracePeriod, "ConnectionOptions.gracePeriod"),
            Limit("Parameters of `onConnect`", bytes: ConnectionLimits.parametersBytesMax),
            Limit("State of a connection", bytes: ConnectionLimits.stateBytesMax),
            Limit("Presence of a connection", bytes: ConnectionLimits.presenceBytesMax),
            Limit("User of a connection", bytes: ConnectionLimits.userBytesMax),
            Limit("Tags per connection", ConnectionLimits.tagsMax),
            Limit("One tag", bytes: ConnectionLimits.tagBytesMax),
            Limit("States, presences and tags of all connections", bytes: ConnectionLimits.valueBytesMax),
            Limit("Reason for closing a connection", bytes: ConnectionLimits.reasonBytesMax),
            Limit("Events stored for replay", options.replayEventsMax, "ConnectionOptions.replayEventsMax"),
            Limit("Total size of those events", bytes: ConnectionLimits.replayBytesMax),
            Limit("One signal", bytes: ConnectionLimits.signalBytesMax),
            Limit(
                "Signals per second and connection", options.signalsPerSecond,
                "ConnectionOptions.signalsPerSecond"),
        ]
    }

    private var workflows: [Limit] {
        let options = ActorOptions()
        return [
            Limit("Result of a step, a turn, or all branches of a join", bytes: RecordedValue.bytesMax),
            Limit("Result of a run", bytes: RunRecord.outputBytesMax),
            Limit("Operation name", bytes: HistoryPath.nameBytesMax),
            Limit("Key of a concurrency or rate limit", bytes: ActorKey.partBytesMax),
            Limit("Levels of nested loops and branches", HistoryPath.depthMax),
            Limit("Branches of a join or race", BranchRecord.countMax),
            Limit("Child runs that end with their parent", RunCore.childrenMax),
            Limit("Operations in a history", options.historyMax, "ActorOptions.historyMax"),
            Limit("Values in a history", bytes: options.historyBytesMax, "ActorOptions.historyBytesMax"),
            Limit(
                "Finished iterations kept per loop", options.retainedIterations,
                "ActorOptions.retainedIterations"),
            Limit("Failed attempts whose errors are kept, per step", HistoryEntry.failuresMax),
            Limit("Consecutive process crashes in a step before quarantine", RunCore.stepCrashesMax),
            Limit("Input of a step", bytes: JobRequest.inputBytesMax),
            Limit("Checkpoint of a remote step", bytes: JobRequest.checkpointBytesMax),
            Limit(
                "Lease of a silent worker", HostSettings().leasePeriod, "--job-lease-seconds"),
            Limit("Lost workers at one checkpoint before a step fails", RunCore.lostWorkersMax),
            Limit("Slots of one worker for one task", JobRequest.slotsMax),
            Limit("Stored log lines of a step", LogTail.countMax),
            Limit("Stored log of a step", bytes: LogTail.bytesMax),
            Limit("Rewinds of a run", RunLineage.rewindsMax),
        ]
    }

    private var schedules: [Limit] {
        [
            Limit("Schedules per actor", ScheduleTable.schedulesMax),
            Limit("Schedule name", bytes: Schedule.nameBytesMax),
            Limit("Input of a scheduled action", bytes: Schedule.inputBytesMax),
            Limit("Shortest interval", ScheduleRule.intervalMin),
            Limit("Failed one-time schedules kept per actor", ScheduleTable.endedFailuresMax),
            Limit("Past firings kept per actor", ScheduleTable.firingsMax),
            Limit("Output kept with a firing", bytes: Firing.outputBytesMax),
        ]
    }

    private var sql: [Limit] {
        let limits = DatabaseLimits()
        return [
            Limit("Database size", bytes: limits.databaseBytesMax),
            Limit("Database changes of one turn", bytes: LiveDatabase.changeBytesMax),
            Limit("Rows in a result", limits.resultRowsMax),
            Limit("Size of a result in actor code", bytes: limits.resultBytesMax),
            Limit(
                "Size of a result over HTTP or in `apus sql`", bytes: DatabaseLimits.externalResultBytesMax),
            Limit("One value or row", bytes: limits.valueBytesMax),
            Limit("Digits of a `Decimal` in a numeric column or in SQL arithmetic", 15),
            Limit("Duration of a statement", limits.statementTimeout ?? .zero),
            Limit("Duration of a migration", DatabaseLimits.migrationTimeout),
            Limit("Memory of a transaction", bytes: limits.memoryBytesMax),
            Limit(
                "Memory of an operator's query", bytes: DatabaseLimits.externalReadMemoryBytesMax),
        ]
    }

    private var requests: [Limit] {
        let gateway = GatewayConfiguration()
        return [
            Limit("Action or creation input over HTTP", bytes: gateway.inputBytesMax),
            Limit("Other HTTP request bodies", bytes: gateway.bodyBytesMax),
            Limit("Request line and headers", bytes: gateway.headBytesMax),
            Limit("Header fields", gateway.headerFieldsMax),
            Limit("Idempotency key", bytes: DeduplicationCore.keyBytesMax),
            Limit(
                "Retention of an idempotency key", .microseconds(DeduplicationCore.retentionMicros)
            ),
            Limit("Actors in one page of a list", ActorSearch.limitMax),
            Limit("Search attributes per kind", AttributeSchema.countMax),
            Limit("Indexed part of a string attribute", bytes: AttributeValue.stringBytesMax),
            Limit("Groups of one count on a node", ActorSearch.groupsMax),
            Limit("Idle time of an HTTP connection", gateway.deadlines.keepAlive),
            Limit("WebSocket message", bytes: gateway.session.messageBytesMax),
            Limit("Requests in progress per WebSocket", gateway.session.inFlightMax),
            Limit("Requests waiting for a reply or a run per WebSocket", gateway.session.waitingMax),
            Limit("Subscriptions per WebSocket", gateway.session.subscriptionsMax),
            Limit("Open streams per WebSocket", gateway.session.streamsMax),
            Limit("Unread data buffered per WebSocket", bytes: gateway.session.burstBytesMax),
            Limit("Client connections per node, if the open file limit allows", gateway.connectionsMax),
        ]
    }

    private var client: [Limit] {
        let client = ClientConfiguration()
        return [
            Limit("Request timeout", client.timeout, "ClientConfiguration.timeout"),
            Limit("Connection timeout", client.connectTimeout, "ClientConfiguration.connectTimeout"),
            Limit("Pending requests", client.pendingMax, "ClientConfiguration.pendingMax"),
            Limit(
                "Unread events per subscription", client.bufferedEventsMax,
                "ClientConfiguration.bufferedEventsMax"),
            Limit(
                "Connections to cluster nodes", client.connectionsMax, "ClientConfiguration.connectionsMax"),
        ]
    }

    private var tokens: [Limit] {
        [
            Limit("Access tokens", AccessTable.grantsMax),
            Limit("Token name", bytes: AccessGrant.nameBytesMax),
            Limit("Kinds or key patterns per token", AccessGrant.restrictionsMax),
            Limit("JWT", bytes: VerifiedJWT.bytesMax),
            Limit("JWT subject", bytes: VerifiedJWT.subjectBytesMax),
            Limit("Days until a JWT expires", Int(VerifiedJWT.lifetimeMax.components.seconds / 86_400)),
            Limit("Minimum characters in the operator token", AccessToken.charactersMin),
        ]
    }

    private var nodes: [Limit] {
        let host = HostSettings()
        return [
            Limit("Actors in memory per actor thread before idle actors hibernate early", host.liveActorsMax),
            Limit("Running steps on a node", host.runningStepsMax, "--max-running-steps"),
            Limit(
                "Waiting steps on a node before it rejects new actors", host.waitingStepsMax,
                "--max-waiting-steps"),
            Limit("Callers waiting for replies from one actor", host.waitersMax),
            Limit("Requests waiting for a partition to become ready", host.deferredRequestsMax),
            Limit("Backlog of records not yet applied to the state store", bytes: host.backlogBytesMax),
            Limit("Nodes in a cluster", ClusterMap.nodesMax),
            Limit("Replication factor", ClusterSettings.replicationFactorMax),
            Limit("Voters", VoterList.votersMax),
        ]
    }
}

/// One row of the limits page.
private struct Limit {
    var name: String
    var value: String
    /// The setting that changes the limit, if users can change it.
    var setting: String?

    init(_ name: String, _ count: Int, _ setting: String? = nil) {
        self.init(name: name, value: Self.groupedDigits(count), setting: setting)
    }

    init(_ name: String, bytes: Int, _ setting: String? = nil) {
        let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")]
        self.init(name: name, value: Self.text(of: bytes, in: units), setting: setting)
    }

    init(_ name: String, _ duration: Duration, _ setting: String? = nil) {
        let units = [(3_600_000, "h"), (1_000, "s"), (1, "ms")]
        self.init(
            name: name, value: Self.text(of: Int(duration / .milliseconds(1)), in: units), setting: setting)
    }

    private init(name: String, value: String, setting: String?) {
        self.name = name
        self.value = value
        self.setting = setting
    }

    /// Formats an amount in the largest unit that divides it.
    private static func text(of amount: Int, in units: [(size: Int, name: String)]) -> String {
        let unit = units.first { amount.isMultiple(of: $0.size) } ?? (1, "")
        return "\(groupedDigits(amount / unit.size)) \(unit.name)"
    }

    private static func groupedDigits(_ number: Int) -> String {
        number < 1_000
            ? String(number)
            : groupedDigits(number / 1_000) + "," + String(1_000 + number % 1_000).dropFirst()
    }
}
