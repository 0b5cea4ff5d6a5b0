import Foundation
import NIOHTTP1
import RogueActors

/// One actor with one bug, corresponding to a cell of the table in docs/operating/faults.md.
struct RogueCell: Sendable, CustomStringConvertible {
    var bug: Rogue.Bug

    init(_ place: Entrance, _ deed: Misdeed) { bug = Rogue.Bug(place: place, deed: deed) }

    static let all = Entrance.allCases.flatMap { place in Misdeed.survived.map { RogueCell(place, $0) } }

    /// A subset that covers every type of fault and most entry points.
    static let smokeSubset = [
        RogueCell(.body, .endless), RogueCell(.body, .growingRecursion), RogueCell(.action, .overflow),
        RogueCell(.action, .blocking), RogueCell(.turn, .missing), RogueCell(.effect, .index),
        RogueCell(.commit, .cast), RogueCell(.onWake, .recursion), RogueCell(.decodedMessage, .endless),
        RogueCell(.branch, .blocking), RogueCell(.onSleep, .overflow), RogueCell(.query, .growingRecursion),
    ]

    var key: String { "\(bug.place.rawValue)-\(bug.deed.rawValue)" }
    var path: String { "/actors/rogue/\(key)" }
    var description: String { key }

    /// The request that triggers the bug, or `nil` if the bug occurs without a specific request, for example
    /// in the workflow or in `onSleep`.
    var triggerRequest: (method: HTTPMethod, path: String, body: String)? {
        switch bug.place {
        case .action: (.POST, path + "/actions/act", "1")
        case .query: (.POST, path + "/actions/look", "")
        case .asyncAction, .asyncActionTurn: (.POST, path + "/actions/work", "1")
        case .onDestroy: (.DELETE, path, "")
        case .decodedMessage: (.POST, path + "/queues/values", #"{"body":"\#(bug.deed.rawValue)"}"#)
        default: nil
        }
    }

    /// The run status that the bug must lead to. A step or asynchronous action that blocks its thread times
    /// out instead of being quarantined.
    var expectedStatus: String {
        guard bug.deed.isHold else { return "quarantined" }
        return switch bug.place {
        case .effect, .effectGroup: "failed"
        case .rollback: "rollingBack"
        case .asyncAction: "waiting"
        default: "quarantined"
        }
    }

    /// A substring of the expected quarantine reason that identifies the faulting code.
    var expectedLocation: String {
        switch bug.place {
        case .onCreate, .onWake, .onSleep, .onDestroy: bug.place.rawValue
        case .action: #"the action "act""#
        case .query: #"the action "look""#
        case .asyncAction: #"the action "work""#
        case .asyncActionTurn: #"the turn "add""#
        case .body, .branch: "the code of the run"
        case .turn: #"the turn "turn""#
        case .effect, .effectGroup: #"the effect of step "effect""#
        case .rollback: #"the effect of step "reversed""#
        case .commit: #"the commit turn of the step "effect""#
        case .retryIf, .decodedMessage: "the coding implementation of a value"
        case .encodedResult: #"the turn "encoded""#
        }
    }
}
