/// One use of an `apus` command, for `CommandFaultTests`.
struct CommandRow {
    /// The command's name, such as `actors list`.
    var name: String
    /// The arguments in shell syntax. `$SITE` is the folder of all runs, and `$PROGRAM` the node's program.
    /// Each run has a working directory of its own, with a file named `earlier`.
    var arguments: String
    /// Shell commands that precede each run.
    var preparation: String = ":"
    /// Whether the command fails even without a fault, because one healthy node cannot satisfy it.
    var isRejected: Bool = false
    var writesFiles: Bool = false

    init(
        _ name: String, _ arguments: String = "", after preparation: String = ":", isRejected: Bool = false,
        writesFiles: Bool = false
    ) {
        self.name = name
        self.arguments = arguments
        self.preparation = preparation
        self.isRejected = isRejected
        self.writesFiles = writesFiles
    }
}

extension CommandRow {
    /// A filter that matches no actor, so that a command has the same result in every run.
    private static let noActors: String = "--kind counter --prefix none"
    private static let ended: String = "apus actors create counter ended; apus runs cancel counter ended"

    /// Whether the command prints one line of JSON for each of its results, and has none.
    var listsNothing: Bool {
        if arguments.contains(Self.noActors) { return true }
        return ["runs owed", "runs stuck"].contains(name)
    }

    /// Further uses of commands that report through other code.
    static let otherOnlineReports: [CommandRow] = [
        .init("actors restore", "counter a --from $SITE/backups"),
        .init("actors restore", "counter a --from $SITE/backups --undo --yes"),
        .init("cluster token create"),
    ]

    static let otherOfflineReports: [CommandRow] = [
        .init("backup restore", "$SITE/backups --data planned --plan $SITE/plan --shares 2 --resume"),
        .init("backup restore", "$SITE/backups --data $SITE/share --plan $SITE/plan --share 1"),
        .init("doctor", "$SITE/share"), .init("doctor", "$SITE/data"), .init("cluster recover", "$SITE/data"),
    ]

    /// The commands that contact a node.
    static let online: [CommandRow] = actors + runs + work + cluster + administration

    private static let actors: [CommandRow] = [
        .init("actors create", "counter a"), .init("actors call", "counter a --action getState"),
        .init("actors list", "--all --json"), .init("actors count"), .init("actors show", "counter a"),
        .init("actors park", noActors), .init("actors release", noActors), .init("actors keep", "counter a"),
        .init("actors unkeep", "counter a"),
        .init("actors delete", "\(noActors) --plan earlier", writesFiles: true),
        .init("actors restore", "counter a --from $SITE/backups --yes", writesFiles: true),
        .init("actors export", "library a earlier", writesFiles: true),
        .init("actors export", "--kind library folder", writesFiles: true),
        .init("actors import", "library a $SITE/dump.sql", writesFiles: true),
        .init("sql", "library a --csv 'SELECT 1'"), .init("sql", "--kind library 'SELECT 1'"),
    ]

    private static let runs: [CommandRow] = [
        .init("runs list"), .init("runs show", "counter a"),
        .init("runs watch", "counter ended", after: ended, isRejected: true), .init("runs await", noActors),
        .init("runs recover", "\(noActors) --yes"), .init("runs retry", noActors),
        .init("runs pause", noActors),
        .init("runs resume", noActors), .init("runs cancel", "\(noActors) --yes"),
        .init("runs rewind", "\(noActors) --to first --yes"), .init("runs restart", "\(noActors) --yes"),
        .init("runs fail", "counter a --reason test", isRejected: true),
        .init("runs complete", "counter a --reason test", isRejected: true), .init("runs owed"),
        .init("runs resolve", "\(noActors) --all --reason test --yes"), .init("runs stuck"),
        .init("runs save", "--kind library earlier", writesFiles: true),
    ]

    private static let work: [CommandRow] = [
        .init("schedules list"), .init("schedules show", "counter a"),
        .init("schedules pause", "\(noActors) --name daily"),
        .init("schedules resume", "\(noActors) --name daily"),
        .init("schedules run", "\(noActors) --name daily --yes"),
        .init("schedules cancel", "\(noActors) --name daily --yes"),
        .init("queues send", #"counter b --queue requests --body '{"delta":1}'"#),
        .init("queues show", "counter a"), .init("queues cancel", "counter a --queue requests --message 1"),
        .init("queues skip", "\(noActors) --yes"),
        .init("queues purge", "counter a --queue requests --yes --preview"),
        .init("queues redeliver", "\(noActors) --queue requests --yes"), .init("queues undelivered"),
        .init("queues resend", "\(noActors) --yes"), .init("queues discard", "\(noActors) --yes"),
        .init("limits list"),
        .init("limits set", "mail --concurrency 2"), .init("limits show", "mail"),
        .init("limits reset", "mail"), .init("tasks"),
    ]

    private static let cluster: [CommandRow] = [
        .init("cluster show"), .init("cluster init", "--once"),
        .init("cluster join", "$APUS_NODE --token-file earlier", isRejected: true),
        .init("cluster token create", "--file earlier", writesFiles: true), .init("cluster token list"),
        .init("cluster token revoke", "00", isRejected: true), .init("cluster nodes"),
        .init("cluster partitions"), .init("cluster promote", "0 9", isRejected: true),
        .init("cluster move", "0 1"), .init("cluster drain", "1 --undo"),
        .init("cluster leave", "9", isRejected: true), .init("cluster configure", "--voters 1"),
        .init("cluster upgrade"), .init("cluster owner", "counter a"),
        .init("cluster ok-to-stop"),
    ]

    private static let administration: [CommandRow] = [
        .init("status"), .init("busiest"), .init("types"), .init("audit"),
        .init("tokens create", "--may read"),
        .init("tokens list"),
        .init("tokens revoke", "old", after: "apus tokens create --may read --name old"),
        .init("backup create", "--to $SITE/backups", writesFiles: true), .init("backup release"),
        .init("verify", "--with $PROGRAM", writesFiles: true),
        .init("verify", "--kind library --key a --with $PROGRAM", writesFiles: true),
    ]

    /// The commands that only use files. They run after the node has stopped.
    static let offline: [CommandRow] = [
        .init("", "--help"), .init("new", "project --apus https://example.com/apus.git", writesFiles: true),
        .init("backup list", "$SITE/backups"), .init("backup verify", "$SITE/backups", writesFiles: true),
        .init("backup restore", "$SITE/backups --data restored --resume", writesFiles: true),
        .init("sql", "--from $SITE/backups --kind library 'SELECT 1'", writesFiles: true),
        .init("doctor", "$SITE/single", writesFiles: true),
        .init("salvage", "$SITE/single --data salvaged --resume", writesFiles: true),
        .init("cluster recover", "$SITE/data --data recovered --hold", writesFiles: true),
    ]
}
