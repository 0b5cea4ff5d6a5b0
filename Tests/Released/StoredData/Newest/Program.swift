// A user's program for commit dc865bff8. It stores work in progress in each kind of scope, step, message
// and action. Every outside effect is a line in a ledger, so a lost or repeated effect shows.
//
// The program contains three deploys. The release stored the generation `old` with BASELINE_DEPLOY=1, and
// the generation `new` with BASELINE_DEPLOY=2. `check` expects the third deploy, which is the default.
//
// The archive has these parts:
//   base-data                          the directory of the killed node after both deploys
//   editionless-data                   the same directory after the first deploy
//   base-backups/on-demand             two backups, and the copy that `apus actors restore` has saved
//   base-backups/encrypted-on-demand   an encrypted backup
//   base-backups/encrypted-continuous  an encrypted continuous backup
//   backup.key                         the key of both
import Apus
import ApusClient
import ApusNode
import Foundation

let deploy: Int = Int(ProcessInfo.processInfo.environment["BASELINE_DEPLOY"] ?? "") ?? 3
let isLastDeploy: Bool = deploy == 3
/// Whether nodes of both releases have owned the actors in turn.
let isRolling: Bool = ProcessInfo.processInfo.environment["BASELINE_ROLLING"] != nil
let centuries: Duration = .days(73_000)

struct Kinds: Registry {
    let bank = Bank(), marks = Marks(), race = Race(), leg = Leg(), deadline = Deadline(), stop = Stop()
    let join = Join(), attempt = Attempt(), loop = Loop(), draw = Draw(), payment = Payment(), step = Step()
    let consumer = Consumer(), asker = Asker(), teller = Teller(), caller = Customer(), clerk = Clerk()
    let restored = Restored()
}

/// Stores the names of the groups of scenarios that the directory contains.
struct Marks: DurableActor {
    typealias State = Diary

    struct Actions: Declarations {
        let write = Action<String, NoOutput> { turn, line in turn.state.lines.append(line) }
        /// Gives the steps the address of a node that has chosen its own port, and returns the deploy.
        let connect = QueryWithInput<String, Int> { _, url in
            try Bank.connect(to: url)
            return deploy
        }
    }
}

struct Program: ReleasedProgram {
    static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken]

    static func serve() async throws {
        let arguments = CommandLine.arguments
        if let option = arguments.firstIndex(of: "--listen"), !arguments[option + 1].hasSuffix(":0") {
            try Bank.connect(to: "http://\(arguments[option + 1])")
        }
        try await ApusNode.run(Kinds())
    }

    static func check() async throws {
        for problem in try await check(Driver(url: node)) { expect(false, problem) }
    }

    static func check(_ driver: Driver) async throws -> [String] {
        try await driver.connect()
        try Step.startWorker(for: Step().pack, at: driver.url)
        let marks = try await driver.lines(of: "marks/m")
        guard marks.first == Generation.withoutEdition.rawValue else { return ["the marks are \(marks)"] }
        var scenarios = marks.compactMap(Generation.init).flatMap(\.scenarios)
        if marks.contains("restored") { scenarios += Restored.afterRestore }
        let problems = await driver.perform(\.check, of: scenarios)
        guard problems.isEmpty else { return problems }
        // An effect that is repeated late shows only in a second look.
        return await driver.perform(\.lastExpectation, of: scenarios)
    }
}

/// The runs that one deploy has started. Release 0.11 had two sets of rules, which an edition selected.
enum Generation: String {
    case withoutEdition = "old"
    case withEdition = "new"

    var scenarios: [Scenario] {
        let hasEdition = self == .withEdition
        var all = Race.scenarios(hasEdition) + Deadline.scenarios(hasEdition) + Stop.scenarios
        all += Join.scenarios(hasEdition) + Attempt.scenarios + Loop.scenarios
        all += Payment.scenarios(hasEdition) + Consumer.scenarios + Teller.scenarios
        if hasEdition { all += Step.scenarios + Draw.scenarios + Clerk.scenarios + Restored.scenarios }
        return all.map { $0.named(in: self) }
    }
}
