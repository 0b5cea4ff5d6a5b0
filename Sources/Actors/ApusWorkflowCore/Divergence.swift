/// A mismatch between a run's code and its history (W7). The run becomes `stalled` and executes nothing
/// further.
package struct Divergence: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Reason: Hashable, Sendable {
        /// The history records a different kind of operation at this path than the code requests.
        case kind(recorded: OperationKind, asked: OperationKind)
        /// The code starts a new operation, but the history has other operations next in this scope.
        case unexpected(asked: OperationKind, recorded: [String])
        /// The code has skipped these recorded operations of the scope.
        case unvisited([String])
        /// The recorded branches of a join or race differ from those in the code.
        case branches(recorded: [String], asked: [String])
        /// The code removed a step that has an interrupted attempt, and starts the new operation `successor`
        /// instead.
        case attemptRemoved(successor: String)
        /// The code removed an operation that is in doubt.
        case doubtRemoved
        /// The code computes another input for a step than the recorded one.
        case input(recorded: String, computed: String)
        /// The code passes another argument to a call or a message whose rollback is pending.
        case argument(recorded: String, computed: String)
        /// The code addresses another actor in a call or a message whose rollback is pending.
        case target(recorded: String, computed: String)
        /// The current type of a step's input cannot decode the recorded input.
        case undecodableInput(String)
        /// The code calls `uuid()` or `random` differently before an operation.
        case generatedValues(recorded: GeneratedValues, asked: GeneratedValues)
        /// The code used one name twice in a scope.
        case nameReused
        /// The code uses a name that also belongs to a removed or renamed operation in the scope.
        case nameReserved
        /// The name or the nesting depth exceeds a limit.
        case limit(String)
    }

    package var path: HistoryPath
    package var reason: Reason
    /// Additional location details for the error message.
    var locationDetails = ""

    package init(path: HistoryPath, reason: Reason) {
        self.path = path
        self.reason = reason
    }

    /// Creates the error for a reused name. `first` and `again` are the kinds of its two uses, and `previous`
    /// is the operation before the second use.
    init(reusing path: HistoryPath, first: OperationKind?, again: OperationKind?, after previous: String?) {
        self.init(path: path, reason: .nameReused)
        func use(_ kind: OperationKind?) -> String { kind.map { "for a \($0)" } ?? "before" }
        locationDetails =
            ": first \(use(first)), then \(use(again))" + (previous.map { " after \"\($0)\"" } ?? "")
    }

    package var description: String { message(isCodeUnchanged: false) }

    /// Whether `recover --accept-inputs` continues the run. It cannot correct a value that the closure of a
    /// rollback has captured.
    package var canBeAccepted: Bool {
        switch reason {
        case .input, .generatedValues: true
        default: false
        }
    }

    /// The advice that error messages give for a nondeterministic workflow.
    package static let determinismAdvice: String = """
        the workflow is not deterministic: read `Date()`, `UUID()` and random numbers in a step or a turn, \
        and sort sets and dictionaries
        """

    /// Describes the mismatch and its remedy.
    /// - Parameter isCodeUnchanged: whether the running code is known to have recorded the history.
    package func message(isCodeUnchanged: Bool) -> String {
        var mismatch: String = mismatch
        switch reason {
        case .input(let recorded, let computed), .argument(let recorded, let computed),
            .target(let recorded, let computed):
            mismatch += " (recorded: \(recorded), now: \(computed))"
        default: break
        }
        return switch reason {
        case .nameReused, .nameReserved, .limit, .attemptRemoved, .doubtRemoved, .undecodableInput: mismatch
        case _ where isCodeUnchanged: "\(mismatch); no deploy has happened, so \(Self.determinismAdvice)"
        default: advice.map { "\(mismatch); after a rollback, deploy the later release; \($0)" } ?? mismatch
        }
    }

    /// The declaration that makes changed code match the history.
    package var advice: String? {
        let removal = #"replace it with `try await workflow.removed("…", was: …)`"#
        if case .input = reason {
            return """
                if you changed the input, guard the change with `workflow.version`, or keep the recorded \
                inputs with `apus runs recover --accept-inputs`; otherwise, \
                \(Self.determinismAdvice)
                """
        }
        if case .generatedValues = reason {
            return """
                keep the earlier calls of `uuid()` and `random` in their order, even if you no \
                longer use their values, and guard new calls with `workflow.version`; put `removed` above \
                the next operation's calls, and make those calls unconditional; if no code can match the \
                history, continue with `apus runs recover --accept-inputs`
                """
        }
        switch reason {
        case .argument, .target:
            return "if you changed it, guard the change with `workflow.version`; otherwise, "
                + Self.determinismAdvice
        default: break
        }
        if case .unvisited = reason { return "if you removed an operation, \(removal)" }
        guard case .unexpected(let asked, _) = reason else { return nil }
        return """
            if you added an operation, guard it with `if try await workflow.version("…", latest: 2) > 1`; \
            if you removed one, \(removal)
            """ + (asked == .step ? "; if you renamed a step, pass its old name as `formerly:`" : "")
    }

    package var mismatch: String {
        let place = path.components.isEmpty ? "the run" : "\"\(path)\""
        return switch reason {
        case .kind(let recorded, let asked):
            "at \(place) the history has a \(recorded) and the code asks for a \(asked)"
        case .unexpected(let asked, let recorded):
            """
            at \(place) the code asks for a new \(asked == .next ? "wait" : "\(asked)"), but the history has \
            \(Self.quotedList(recorded)) next
            """
        case .unvisited(let names):
            "the history of \(place) also has \(Self.quotedList(names)), which the code skips"
        case .attemptRemoved(let successor):
            """
            the removed step \(place) was interrupted and may have had its effect; if "\(successor)" \
            replaces it, use `formerly:` instead of `removed`; otherwise pass `abandoningAttempt: true` to \
            `removed`
            """
        case .doubtRemoved:
            "the removed operation \(place) is in doubt; deploy code that has it, and settle it first"
        case .branches(let recorded, let asked):
            "the history of \(place) has the branches \(Self.quotedList(recorded)), "
                + "and the code has \(Self.quotedList(asked))"
        case .nameReused:
            """
            the name \(place) is used twice in its scope\(locationDetails); give each \
            operation a unique name
            """
        case .nameReserved:
            "the name \(place) also belongs to a removed or renamed operation; choose a new name"
        case .input: "the input of the step \(place) differs from its recorded input"
        case .argument: "the argument of \(place), which has a rollback, differs from its recorded argument"
        case .target: "\(place) has a rollback, and addresses another actor than the recorded one"
        case .undecodableInput(let problem): "the recorded input of \(place) cannot be decoded: \(problem)"
        case .generatedValues(let recorded, let asked) where recorded.count != asked.count:
            """
            the number of generated values at \(place) is \(recorded.count) in the history and \
            \(asked.count) in the code
            """
        case .generatedValues: "the code generates other values than the history has at \(place)"
        case .limit(let what): "at \(place): \(what)"
        }
    }

    private static func quotedList(_ names: [String]) -> String {
        names.map { "\"\($0)\"" }.joined(separator: ", ")
    }
}
