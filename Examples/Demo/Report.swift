import Foundation

extension Show {
    static func milliseconds(_ duration: Duration) -> String { "\(Int(duration / .milliseconds(1))) ms" }

    /// Prints how long the failover took, and where the runs moved.
    mutating func report(_ failover: Failover, from killed: Child) {
        let summary = "the failover took \(Self.milliseconds(failover.duration)); \(killed.name) stays down"
        screen.printLine(screen.style(.green, summary))
        for share in failover.shares where share.partitionCount > 0 {
            let partitions = share.partitionCount == 1 ? "1 partition" : "\(share.partitionCount) partitions"
            screen.print(["        \(share.node.name) took over \(share.runCount) runs in \(partitions)"])
        }
    }

    /// Prints the results table and the verdict. Returns `true` if nothing was lost or duplicated.
    mutating func report(_ tallies: [Tally]) -> Bool {
        let lost = tallies.flatMap(\.lost).count
        let doubled = tallies.flatMap(\.doubled).count
        screen.print([""] + table(tallies) + [""])
        for problem in tallies.flatMap({ $0.lost + $0.doubled }).prefix(20) {
            screen.print(["  " + screen.style(.red, problem)])
        }
        screen.print([
            "  An effect is repeated if the node was killed before it recorded the result. The retry has",
            "  the same idempotency key, so the service can recognize it. Any other repetition of a call",
            "  or of a change of state would count as done twice. Steps include changes of state.", "",
        ])
        if lost == 0, doubled == 0 {
            screen.print([
                "  " + screen.style(.green, "Nothing was lost, and no change was applied twice."),
                "  Checked: the calls recorded by the mock services, and every response, state and history.",
            ])
        } else {
            screen.print([
                "  "
                    + screen.style(
                        .red,
                        "A guarantee is broken: \(lost) results lost, \(doubled) done twice."
                    )
            ])
        }
        return lost == 0 && doubled == 0
    }

    private func table(_ tallies: [Tally]) -> [String] {
        let columns: [(title: String, value: KeyPath<Tally, Int>, countsErrors: Bool)] = [
            ("RUNS", \.runs, false), ("STEPS", \.work, false), ("EFFECTS CALLED", \.called, false),
            ("EFFECTS REPEATED", \.repeated, false), ("RESULTS LOST", \.lost.count, true),
            ("DONE TWICE", \.doubled.count, true),
        ]
        let nameWidth: Int = tallies.map(\.program.count).max() ?? 0
        func line(_ name: String, _ cells: [String]) -> String {
            ([name.padding(toLength: nameWidth, withPad: " ", startingAt: 0)] + cells).joined(separator: "  ")
        }
        func row(_ name: String, _ tallies: [Tally]) -> String {
            let cells: [String] = columns.map { column in
                let sum: Int = tallies.reduce(0) { $0 + $1[keyPath: column.value] }
                let blanks: Int = max(0, column.title.count - String(sum).count)
                let text = String(repeating: " ", count: blanks) + String(sum)
                return column.countsErrors ? screen.style(sum == 0 ? .green : .red, text) : text
            }
            return line(name, cells)
        }
        let heading = line("EXAMPLE", columns.map(\.title))
        var lines: [String] = [screen.style(.faint, heading)]
        lines += tallies.map { row($0.program, [$0]) }
        lines += [screen.style(.faint, String(repeating: "-", count: heading.count)), row("all", tallies)]
        return lines.map { "  " + $0 }
    }

    /// Prints the commands for repeating the demo manually.
    mutating func printNextSteps(for layout: Deployment.Layout) {
        guard layout == .singleNode else {
            screen.print([
                "", "Try it yourself:", "",
                "  make run-cluster      Keep three nodes running, and watch them in the inspector",
                "  make new NAME=shop    Write your own actor",
            ])
            return
        }
        let own = CommandLine.arguments[0]
        let retry = "--retry 5 --retry-connrefused"
        let node = "http://127.0.0.1:7420"
        screen.print([
            "", "Try it yourself:", "",
            "  \(own) services & services=$!",
            "  \(own) node & node=$!",
            "  curl \(retry) -X PUT \(node)/actors/order/o-1",
            "  curl \(node)/actors/order/o-1/history",
            "  kill -9 $node; wait $node; \(own) node & node=$!",
            "  curl \(retry) \(node)/actors/order/o-1/queues/approval -d '{\"body\": {\"approved\": true}}'",
            "  curl \(node)/actors/counter/c-1/actions/increment -d 4",
            "  curl \(node)/actors/order/o-1",
            "", "Open \(node) to watch the runs in the inspector. To stop, run: kill $node $services",
            "The node stores its data in ./apus-data. See README.md to write your own actor.",
        ])
    }
}
