// A user's program for commit dc865bff8. It stores work in progress in each kind of scope, step, message
// and action. Every outside effect is a line in a ledger, so a lost or repeated effect shows.
//
//   Program serve --data DIR --listen HOST:PORT    Program fill URL    Program check URL
//
// The program contains three deploys. Serve a new directory with BASELINE_DEPLOY=1, which has no edition,
// fill it, and kill the node. Then repeat that with BASELINE_DEPLOY=2, which has the edition. Without the
// variable, `serve` runs the third deploy, which `check` expects. The members of a cluster need fixed ports.
//
// The archive has these parts:
//   base-data                          the directory of the killed node after both deploys
//   editionless-data                   the same directory after the first deploy
//   base-backups/on-demand             two backups, and the copy that `apus actors restore` has saved
//   base-backups/encrypted-on-demand   an encrypted backup
//   base-backups/encrypted-continuous  an encrypted continuous backup
//   backup.key                         the key of both
//
// `check` must pass for each directory and each restored backup. It changes the data, so give it a fresh copy
// each time. It needs no other server, and reads nothing that expires.
import Apus
import ApusClient
import ApusNode
import Foundation

let deploy: Int = Int(ProcessInfo.processInfo.environment["BASELINE_DEPLOY"] ?? "") ?? 3
let isLastDeploy: Bool = deploy == 3
let operatorToken: String = "baseline-operator-token"
let centuries: Duration = .days(73_000)

struct KindsWithoutEdition: Registry {
    let bank = Bank(), marks = Marks(), race = Race(), leg = Leg(), deadline = Deadline(), stop = Stop()
    let join = Join(), attempt = Attempt(), loop = Loop(), draw = Draw(), payment = Payment(), step = Step()
    let consumer = Consumer(), asker = Asker(), teller = Teller(), caller = Caller(), clerk = Clerk()
    let restored = Restored()
}

struct Kinds: Registry {
    let edition = Edition.v1
    let bank = Bank(), marks = Marks(), race = Race(), leg = Leg(), deadline = Deadline(), stop = Stop()
    let join = Join(), attempt = Attempt(), loop = Loop(), draw = Draw(), payment = Payment(), step = Step()
    let consumer = Consumer(), asker = Asker(), teller = Teller(), caller = Caller(), clerk = Clerk()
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

@main struct Program {
    static func main() async throws {
        let arguments = Array(CommandLine.arguments.dropFirst())
        guard arguments.count == 2, ["fill", "check"].contains(arguments[0]) else {
            return try await serve(arguments)
        }
        let driver = Driver(url: arguments[1])
        let isFilling = arguments[0] == "fill"
        let problems = try await isFilling ? fill(driver) : check(driver)
        for problem in problems { print("WRONG \(problem)") }
        if problems.isEmpty { print(isFilling ? "done" : "ok: everything that was stored then is served") }
        // The worker and an unanswered request are still running.
        fflush(nil)
        _exit(problems.isEmpty ? 0 : 1)
    }

    static func serve(_ arguments: [String]) async throws {
        setenv("APUS_OPERATOR_TOKEN", operatorToken, 1)
        if let option = arguments.firstIndex(of: "--listen"), !arguments[option + 1].hasSuffix(":0") {
            try Bank.connect(to: "http://\(arguments[option + 1])")
        }
        if deploy == 1 {
            try await ApusNode.run(KindsWithoutEdition(), arguments: arguments)
        } else {
            try await ApusNode.run(Kinds(), arguments: arguments)
        }
    }

    static func fill(_ driver: Driver) async throws -> [String] {
        let generation: Generation = try await driver.connect() == 1 ? .withoutEdition : .withEdition
        try Step.startWorker(for: Step().ship, at: driver.url)
        let scenarios = generation.scenarios
        // The load of the other scenarios could use up a short deadline.
        var problems = await driver.perform(\.fill, of: scenarios.filter(\.isTimed))
        problems += await driver.perform(\.fill, of: scenarios.filter { !$0.isTimed })
        if generation == .withoutEdition { problems += await driver.perform(\.fill, of: [Draw.beforeChange]) }
        try await driver.request("POST", "marks/m/actions/write", "\"\(generation.rawValue)\"")
        return problems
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

/// The runs that one deploy has started. A run keeps the edition with which it began.
enum Generation: String {
    case withoutEdition = "old"
    case withEdition = "new"

    var scenarios: [Scenario] {
        let hasEdition = self == .withEdition
        var all = Race.scenarios(hasEdition) + Deadline.scenarios(hasEdition) + Stop.scenarios
        all += Join.scenarios(hasEdition) + Attempt.scenarios + Loop.scenarios(hasEdition)
        all += Payment.scenarios(hasEdition) + Consumer.scenarios + Teller.scenarios
        if hasEdition { all += Step.scenarios + Draw.scenarios + Clerk.scenarios + Restored.scenarios }
        return all.map { $0.named(in: self) }
    }
}
