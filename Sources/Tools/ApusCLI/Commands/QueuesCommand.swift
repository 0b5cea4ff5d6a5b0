import ApusBase
import ApusProtocol
import ArgumentParser

struct QueuesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "queues", abstract: "Manage queued and undelivered messages.",
        subcommands: [
            Send.self, Show.self, Cancel.self, Skip.self, Purge.self, Redeliver.self, Undelivered.self,
            Resend.self, Discard.self,
        ])

    struct Show: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show an actor's queues, or the messages in one queue.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        @Option(help: "List the messages in this queue.")
        var queue: String?

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            if let queue { return try await showMessages(in: queue, of: address, node) }
            let (document, bytes) = try await node.read(ListQueues(), of: address)
            if common.json { return Console.print(json: bytes) }
            var table = TextTable(
                "QUEUE", "MESSAGES", "CAPACITY", "DEAD LETTERS TO", "FIRST AVAILABLE",
                right: ["MESSAGES", "CAPACITY"])
            for queue in document.queues { table.add(queue.cells) }
            Console.print(table.isEmpty ? ["\(address) has no queues"] : table.lines(.automatic))
        }

        private func showMessages(
            in queue: String, of address: ActorAddress, _ node: NodeConnection
        ) async throws {
            var table = TextTable(
                "ID", "ENQUEUED", "DELAYED UNTIL", "PRIORITY", "BODY", right: ["ID", "PRIORITY"])
            var after: UInt64? = 0
            while let last = after {
                let (page, bytes) = try await node.read(ListMessages(queue: queue, after: last), of: address)
                if common.json { Console.print(json: bytes) }
                for message in page.messages {
                    table.add(message.cells)
                    for note in message.notes { table.addNote("  " + Phrases.oneLine(note), .faint) }
                    for owed in message.owes ?? [] {
                        let subject: String = Phrases.oneLine("\"\(owed.operation)\" (ID \(owed.id))")
                        table.addNote(
                            "  owes the rollback of \(subject): \(RunText.failureSummary(owed.error))",
                            .yellow)
                    }
                }
                after = page.more ? page.messages.last?.id : nil
            }
            guard !common.json else { return }
            Console.print(table.isEmpty ? ["queue \"\(queue)\" is empty"] : table.lines(.automatic))
        }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Delete a message that the run has not taken.",
            discussion: """
                A sender that waits for a reply receives queue.message_cancelled. For the message that a \
                consumer is handling, use `apus queues skip`.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        @Option(help: "The queue that contains the message.")
        var queue: String

        @Option(help: ArgumentHelp("The message's ID, as shown by `apus queues show`.", valueName: "id"))
        var message: UInt64

        func validate() throws {
            try target.requireOneActor(for: "--message")
        }

        func run() async throws {
            try await confirmation.send(.cancelMessage(message, queue: queue), to: target)
        }
    }

    struct Skip: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Make a consumer abandon a failing message, and keep it as a dead letter.",
            discussion: """
                The message's work is rolled back, and the consumer continues with the next message. The \
                command also ends a quarantine or a stall.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation
        @OptionGroup var repeated: RepeatedOperations

        @Option(help: "The message's queue, if the run holds messages of several queues.")
        var queue: String?

        @Option(help: ArgumentHelp("Skip only this message, even if it is not failing.", valueName: "id"))
        var message: UInt64?

        @Flag(help: "Do not run or await the rollbacks. They become owed.")
        var abandon: Bool = false

        func validate() throws { if message != nil { try target.requireOneActor(for: "--message") } }

        func run() async throws {
            let request = Steering(
                performing: .skipMessage(message, queue: queue), options: abandon ? .abandon : [])
            try await confirmation.send(
                request: request.with(options: [], repeating: repeated.names), to: target)
        }
    }

    struct Redeliver: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move dead letters back to their original queue.",
            discussion: "Without --message, the command moves up to 500 messages of each actor.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation
        @OptionGroup var repeated: RepeatedOperations

        @Option(help: "The dead-letter queue.")
        var queue: String

        @Option(help: ArgumentHelp("Redeliver only the message with this ID.", valueName: "id"))
        var message: UInt64?

        @Option(
            help: ArgumentHelp(
                "The original queue, if several queues share the dead-letter queue.", valueName: "queue"))
        var to: String?

        @Flag(help: "Also redeliver the messages that owe a rollback, which repeats their work.")
        var abandon: Bool = false

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("A corrected body for the message in --message.", valueName: "json"),
            transform: JSONArgument.parse)
        var body: Payload?

        func validate() throws {
            if message != nil { try target.requireOneActor(for: "--message") }
            if body != nil, message == nil {
                throw ValidationError("--body needs --message with an ID from `apus queues show --queue`")
            }
        }

        func run() async throws {
            let command = ActorCommand.redeliver(queue: queue, message: message, to: to, body: body)
            let request = Steering(performing: command, options: abandon ? .abandon : [])
            try await confirmation.send(
                request: request.with(options: [], repeating: repeated.names), to: target)
        }
    }

    struct Undelivered: NodeCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Count undelivered messages by their target.",
            discussion:
                "Each row shows the sender and the error of the oldest message. A filter selects senders.")

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        @Option(help: "The maximum number of targets to show, from 1 to 1000.")
        var limit: Int = 100

        func validate() throws {
            if let reason = try selection.filter.attention, reason != AttentionReason.undelivered.rawValue {
                throw ValidationError(
                    "this command implies --attention undelivered, and accepts no other reason")
            }
        }

        func run(on node: NodeConnection) async throws {
            var search = ActorSearch(try selection.filter, limit: limit, groupings: [.target])
            search.filter.attention = AttentionReason.undelivered.rawValue
            let bytes = try await node.get(search.path)
            let counts: CountsDocument = try node.decode(from: bytes)
            node.omittedKinds.report(counts.omittedKinds)
            node.omittedKinds.report(restricted: Payload(bytes)["restricted"]?.text == "true")
            try await node.checkKinds(
                of: search.filter, foundNone: counts.groups.isEmpty, isJSON: common.json)
            ActorText.warn(unindexed: counts.unindexed)
            guard !common.json else {
                Console.print(json: bytes)
                return
            }
            let table = counts.lines([.target], now: .now, .automatic)
            Console.print(counts.groups.isEmpty ? ["no messages are undelivered"] : table)
        }
    }

    struct Resend: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Send undelivered messages again.",
            discussion: "Name the sender, or select all senders with --attention undelivered.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation
        @OptionGroup var repetition: RepeatFlag

        func run() async throws {
            try await confirmation.send(
                request: Steering(.resendUndelivered, options: repetition.options), to: target)
        }
    }

    struct Discard: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Delete the undelivered messages of a sender.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        func run() async throws { try await confirmation.send(.discardUndelivered, to: target) }
    }
}

extension ManagementArguments {
    /// Throws unless a single actor is selected, because message IDs are unique only within an actor.
    func requireOneActor(for option: String) throws {
        guard try actors.singleAddress == nil else { return }
        throw ValidationError("\(option) applies to one actor; name it by its kind and key")
    }
}

extension ListQueues.Queue {
    fileprivate var cells: [String] {
        [
            name, String(count), capacity.map(String.init) ?? "", deadLetter ?? "",
            oldestAvailableAt.map { Phrases.time($0) } ?? "",
        ]
    }
}

extension ListMessages.Message {
    /// The sender, and the failure of a dead letter.
    fileprivate var notes: [String] {
        var notes: [String] = sender.map { ["sent by \($0)"] } ?? []
        guard let failure else { return notes }
        var place: String = "failed in delivery \(failure.deliveries)"
        if let step = failure.step, let attempts = failure.attempts {
            place += ", at attempt \(attempts) of \"\(step)\""
        }
        let error: [String?] = [failure.error.type, failure.error.message, failure.error.description]
        notes += [place, error.compactMap { $0 }.joined(separator: ": ")]
        if let decision = failure.decision { notes.append(decision) }
        return notes
    }

    fileprivate var cells: [String] {
        [
            String(id), Phrases.time(enqueuedAt), availableAt.map { Phrases.time($0) } ?? "",
            String(priority), Phrases.preview(body),
        ]
    }
}
