extension ProgramRun {
    /// Shrinks a failing scenario. Returns the smallest failing scenario found and the error that it throws.
    package func shrunk(_ problem: any Error) -> (run: ProgramRun, problem: any Error) {
        var smallest = self
        var problem = problem
        var isSmaller = true
        while isSmaller {
            isSmaller = false
            for candidate in smallest.shrinkCandidates {
                do { try candidate.check() } catch {
                    smallest = candidate
                    problem = error
                    isSmaller = true
                    break
                }
            }
        }
        return (smallest, problem)
    }

    private var shrinkCandidates: [ProgramRun] {
        var runs: [ProgramRun] = []
        func add(_ change: (inout ProgramRun) -> Void) {
            var run = self
            change(&run)
            if run != self { runs.append(run) }
        }
        add { $0.hibernates = false }
        for index in crashPoints.indices { add { $0.crashPoints.remove(at: index) } }
        for key in commands.keys.sorted() { add { $0.commands[key] = nil } }
        for program in Self.shrinkCandidates(program) { add { $0.program = program } }
        for index in crashPoints.indices where crashPoints[index] > 0 { add { $0.crashPoints[index] -= 1 } }
        // A smaller program writes fewer records, so it may fail only with earlier crashes.
        for program in Self.shrinkCandidates(program) {
            for shift in 1...4 {
                add { run in
                    run.program = program
                    run.crashPoints = crashPoints.map { max(0, $0 - shift) }
                }
            }
        }
        return runs
    }

    /// Returns the programs in which one operation is removed or simplified.
    private static func shrinkCandidates(_ operations: [Operation]) -> [[Operation]] {
        operations.indices.flatMap { index -> [[Operation]] in
            let operation = operations[index]
            func replaced(by others: [Operation]) -> [Operation] {
                Array(operations[..<index]) + others + operations[(index + 1)...]
            }
            return [replaced(by: [])] + operation.scopes.map { replaced(by: $0) }
                + operation.simplifications.map { replaced(by: [$0]) }
        }
    }
}

extension Operation {
    fileprivate var simplifications: [Operation] {
        func smaller(_ scope: [Operation]) -> [[Operation]] {
            scope.indices.flatMap { index -> [[Operation]] in
                var less = scope
                less.remove(at: index)
                return [less]
                    + scope[index].simplifications.map { simpler in
                        var other = scope
                        other[index] = simpler
                        return other
                    }
            }
        }
        switch self {
        case .step(let failures, let isUndone, let commits):
            var simpler: [Operation] = []
            if isUndone { simpler.append(.step(failures: failures, isUndone: false, commits: commits)) }
            if commits { simpler.append(.step(failures: failures, isUndone: isUndone, commits: false)) }
            if let failures, failures > 0 {
                simpler.append(.step(failures: 0, isUndone: isUndone, commits: commits))
            }
            return simpler
        case .loop(let times, let body):
            return (times > 1 ? [.loop(times: times - 1, body)] : [])
                + smaller(body).map { .loop(times: times, $0) }
        case .attempt(let isUndone, let body):
            return smaller(body).map { .attempt(isUndone: isUndone, $0) }
        case .join(let failFast, let branches):
            return branches.indices.flatMap { index -> [Operation] in
                var less = branches
                less.remove(at: index)
                let others = smaller(branches[index]).map { body in
                    var other = branches
                    other[index] = body
                    return Operation.join(failFast: failFast, other)
                }
                return (less.isEmpty ? [] : [.join(failFast: failFast, less)]) + others
            }
        case .race(let winner, let loser):
            return smaller(winner).map { .race($0, loser: loser) }
                + smaller(loser).map { .race(winner, loser: $0) }
        default: return []
        }
    }
}

extension ProgramRun: CustomStringConvertible {
    package var description: String {
        var lines = [Operation.text(program)]
        if hibernates { lines.append("-- leaves memory at each wait") }
        if !crashPoints.isEmpty { lines.append("-- processes end after \(crashPoints) records") }
        for (time, command) in commands.sorted(by: { $0.key < $1.key }) {
            lines.append("-- \(command) at pause \(time)")
        }
        return lines.joined(separator: "\n")
    }
}
