import ApusBase

extension Remedy {
    /// A longer value is replaced by the name of a file.
    private static let jsonBytesMax: Int = 200

    /// Creates the call of a subcommand, such as `runs show`, for one actor.
    package init(_ purpose: String, _ command: String, options: [String] = [], at address: ActorAddress) {
        let words: [String] = command.split(separator: " ").map(String.init)
        let actor: String = address.description
        let rest: [String] = actor.hasPrefix("-") ? options + ["--", actor] : [actor] + options
        self.init(purpose, arguments: words + rest)
    }

    /// Creates the call that sends `steering`. Returns nil for a command that never needs an acceptance.
    package init?(_ purpose: String, sending steering: Steering, at address: ActorAddress) {
        guard let (command, arguments) = Self.subcommand(for: steering.actorCommand) else { return nil }
        let flags: KeyValuePairs<Steering.Options, [String]> = [
            .rollback: ["--rollback"], .abandon: ["--abandon"], .acceptInputs: ["--accept-inputs"],
            .redeliverMessages: ["--messages", "redeliver"], .discardMessages: ["--messages", "discard"],
        ]
        var options: [String] = arguments
        options += flags.filter { steering.options.contains($0.key) }.flatMap(\.value)
        options += steering.repeats.flatMap { Self.option("--repeat", $0) }
        self.init(purpose, command, options: options, at: address)
    }

    private static func subcommand(for command: ActorCommand) -> (name: String, options: [String])? {
        switch command {
        case .cancel(let rollback?): ("runs cancel", [rollback ? "--rollback" : "--no-rollback"])
        case .recover: ("runs recover", [])
        case .restart(let input): ("runs restart", options(["--input": text(of: input)]))
        case .rewind(let step, _): ("runs rewind", option("--to", step) + ["--yes"])
        case .completeStep(let step, let result):
            ("runs complete", options(["--step": step, "--result": text(of: result)]))
        case .skipMessage(let id, let queue):
            ("queues skip", options(["--queue": queue, "--message": id?.description]))
        case .cancelMessage(let id, let queue):
            ("queues skip", options(["--queue": queue, "--message": id.description]))
        case .redeliver(let queue, let id, let target, let body):
            (
                "queues redeliver",
                options([
                    "--queue": queue, "--message": id?.description, "--to": target, "--body": text(of: body),
                ])
            )
        default: nil
        }
    }

    private static func options(_ values: KeyValuePairs<String, String?>) -> [String] {
        values.flatMap { name, value -> [String] in value.map { option(name, $0) } ?? [] }
    }

    private static func text(of json: Payload?) -> String? {
        json.map { $0.bytes.count > jsonBytesMax ? "@FILE" : $0.text }
    }
}
