import ApusBase
import ApusProtocol

/// The output of `apus runs stuck`: a row for each actor, and the commands that help below each problem.
package struct ProblemTable {
    /// The number of actors that are listed for one problem.
    static let actorsMax: Int = 20

    private let now: Instant
    private let connectionArguments: [String]
    private var table: TextTable = TextTable("ACTOR", "RUN", "FOR", "REASON", right: ["FOR"])
    private(set) var actors: Set<ActorAddress> = []

    package init(now: Instant, connectionArguments: [String] = []) {
        self.now = now
        self.connectionArguments = connectionArguments
    }

    mutating func add(_ actor: ActorAddress, _ run: RunDocument, reason: String, showsAge: Bool = true) {
        actors.insert(actor)
        table.add([
            .init(actor.description), .init(run.status.rawValue, Style.color(ofStatus: run.status.rawValue)),
            .init(showsAge ? Phrases.duration(now - run.since) : ""), .init(Phrases.oneLine(reason)),
        ])
    }

    mutating func add(
        _ problem: ProblemsDocument.Problem, titled title: String, _ first: [RunsDocument<RunDocument>.Actor]
    ) throws {
        for actor in first {
            guard let run = actor.run else { continue }
            let isRunError: Bool = problem.status != nil
            let reason: String = isRunError ? Self.cause(of: run) ?? title : title
            add(try actor.address, run, reason: reason, showsAge: isRunError)
        }
        if let task = problem.task { table.add(["task \(Phrases.oneLine(task))", "", "", title]) }
        if problem.filter != nil, problem.count > first.count {
            table.addNote("  and \(problem.count - first.count) more; --json --all lists them")
        }
        // Unlike a cell, a note is not truncated on a narrow terminal.
        if let message = problem.message, let subject = problem.example ?? problem.task {
            table.addNote(Phrases.oneLine("  \(subject): \(message)"), .yellow)
        }
        for remedy in problem.remedies {
            table.addNote("  \(Phrases.oneLine(remedy.purpose)):", .faint)
            table.addNote("    \(remedy.adding(options: connectionArguments).command)")
        }
        table.addNote("")
    }

    /// Returns a run's error or, if it has none, the explanation of its status.
    static func cause(of run: RunDocument) -> String? {
        guard let error = run.error else { return run.explanation }
        let step: String = run.step.map { "at \"\($0)\": " } ?? ""
        return step + "\(error.type): \(error.message)"
    }

    package func lines(_ style: Style) -> [String] { table.isEmpty ? ["no stuck runs"] : table.lines(style) }
}
