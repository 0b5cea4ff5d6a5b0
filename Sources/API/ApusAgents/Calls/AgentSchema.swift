import Apus

/// The agent library's SQL tables. They are created on first use, independently of the actor's `migrations`.
enum AgentSchema: String {
    /// The tables that track token usage and model call attempts. Every actor that calls a model has them.
    case usage = "agent_usage"
    /// The tables that store a chat's exchanges, messages, tool calls and summaries.
    case chat = "agent_exchanges"
    /// The table that stores each version of the `context:` text that a chat sent to the model.
    case contexts = "agent_contexts"
    /// The table that records the steps before which reasoning is omitted, because the provider rejected it.
    case repairs = "agent_repairs"
    /// The tables that track the tasks that this actor delegated to other actors or received from them.
    case links = "agent_links"
    /// The table that stores who asked for each task that this actor has received as a sub-agent.
    case askers = "agent_askers"
    /// The approvers and files of tool calls. They have their own table, because release 0.3 could not write
    /// to `agent_calls` if it had more columns.
    case details = "agent_details"
    /// The texts of tool errors that the model receives and the chat's users do not.
    case errors = "agent_errors"

    /// A statement that returns one row if the tables exist.
    var existenceQuery: SQL {
        "SELECT 1 FROM sqlite_master WHERE name = \(rawValue)"
    }

    func exists(in db: Database) throws -> Bool { try !db.rows(existenceQuery).isEmpty }

    func create(in db: Database) throws {
        guard try !exists(in: db) else { return }
        if self == .chat { try Self.usage.create(in: db) }
        try db.execute(statements)
    }

    /// Adds a column to the table if it is missing, as in a table that an earlier release created.
    func addColumn(_ definition: String, in db: Database) throws {
        guard try db.rows("\(existenceQuery) AND instr(sql, \(definition))").isEmpty else { return }
        try db.execute(SQL(text: "ALTER TABLE \(rawValue) ADD COLUMN \(definition)"))
    }

    /// An SQL expression that evaluates to the current turn's time in ISO 8601 format.
    static var now: SQL { "strftime('%Y-%m-%dT%H:%M:%SZ', 'now')" }

    private var statements: SQL {
        switch self {
        case .usage: Self.usageTables
        case .chat: Self.chatTables
        case .contexts: "CREATE TABLE agent_contexts (exchange INTEGER, position INTEGER, text TEXT NOT NULL)"
        case .repairs: "CREATE TABLE agent_repairs (exchange INTEGER, position INTEGER, omits_from TEXT)"
        case .askers: "CREATE TABLE agent_askers (id TEXT PRIMARY KEY, asker TEXT NOT NULL)"
        case .details:
            """
            CREATE TABLE agent_details (
                exchange INTEGER, position INTEGER, place INTEGER, decided_by TEXT, decided_at TEXT,
                files TEXT, PRIMARY KEY (exchange, position, place)) WITHOUT ROWID
            """
        case .errors:
            """
            CREATE TABLE agent_errors (
                exchange INTEGER, position INTEGER, place INTEGER, text TEXT NOT NULL,
                PRIMARY KEY (exchange, position, place))
            """
        case .links:
            """
            CREATE TABLE agent_links (id TEXT PRIMARY KEY, link TEXT NOT NULL);
            CREATE TABLE agent_callers (id TEXT PRIMARY KEY, address TEXT NOT NULL)
            """
        }
    }

    private static let usageTables: SQL = """
        CREATE TABLE agent_usage (
            scope TEXT PRIMARY KEY, parent TEXT, steps_max INTEGER, tokens_max INTEGER,
            steps INTEGER NOT NULL DEFAULT 0, attempts INTEGER NOT NULL DEFAULT 0,
            input_tokens INTEGER NOT NULL DEFAULT 0, output_tokens INTEGER NOT NULL DEFAULT 0,
            cached_input_tokens INTEGER NOT NULL DEFAULT 0);
        INSERT INTO agent_usage (scope) VALUES ('actor');
        CREATE TABLE agent_attempts (
            id INTEGER PRIMARY KEY, scope TEXT NOT NULL, outcome TEXT NOT NULL,
            input_tokens INTEGER NOT NULL, output_tokens INTEGER NOT NULL DEFAULT 0,
            cached_input_tokens INTEGER NOT NULL DEFAULT 0, is_estimated INTEGER NOT NULL DEFAULT 1,
            error TEXT, started_at TEXT NOT NULL DEFAULT (datetime('now')))
        """

    private static let chatTables: SQL = """
        CREATE TABLE agent_exchanges (
            number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, status TEXT NOT NULL,
            position INTEGER NOT NULL DEFAULT 1, error TEXT, finish_reason TEXT,
            created_at TEXT NOT NULL DEFAULT (datetime('now')), finished_at TEXT, notes TEXT,
            origin TEXT);
        CREATE INDEX agent_unfinished ON agent_exchanges (number) WHERE status IN ('queued', 'running');
        CREATE TABLE agent_messages (
            exchange INTEGER NOT NULL, position INTEGER NOT NULL, parts TEXT NOT NULL,
            PRIMARY KEY (exchange, position));
        CREATE TABLE agent_calls (
            exchange INTEGER NOT NULL, position INTEGER NOT NULL, place INTEGER NOT NULL,
            state TEXT NOT NULL, approved INTEGER, output TEXT, tag TEXT NOT NULL,
            PRIMARY KEY (exchange, position, place));
        CREATE TABLE agent_summaries (
            exchange INTEGER NOT NULL, position INTEGER NOT NULL, text TEXT NOT NULL,
            PRIMARY KEY (exchange, position))
        """
}
