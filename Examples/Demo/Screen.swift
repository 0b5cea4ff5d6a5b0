import Foundation

/// Prints the demo's output. On a terminal, the progress line is updated in place.
struct Screen {
    /// ANSI (ECMA-48) style codes.
    enum Color: Int { case faint = 2, red = 31, green = 32 }

    private let isTerminal = isatty(STDOUT_FILENO) == 1
    private let begin = ContinuousClock.now
    private var progressAt: ContinuousClock.Instant?
    private var isMidLine = false

    /// Colors the text on a terminal, unless `NO_COLOR` is set.
    func style(_ color: Color, _ text: String) -> String {
        let environment = ProcessInfo.processInfo.environment
        guard isTerminal, environment["NO_COLOR", default: ""].isEmpty, environment["TERM"] != "dumb" else {
            return text
        }
        return "\u{1B}[\(color.rawValue)m\(text)\u{1B}[0m"
    }

    mutating func printLine(_ text: String) {
        endProgress()
        let tenths = Int((ContinuousClock.now - begin) / .milliseconds(100))
        let time = (tenths < 100 ? " " : "") + "\(tenths / 10).\(tenths % 10) s"
        put(style(.faint, time) + "  " + text + "\n")
    }

    mutating func print(_ lines: [String]) {
        endProgress()
        put(lines.joined(separator: "\n") + "\n")
    }

    /// Rewrites the progress line on a terminal. Otherwise prints at most one line per second.
    mutating func progress(_ done: Int, of all: Int, _ label: String) {
        let text: String = "\(Self.bar(done, of: all)) \(done) of \(all) \(label)"
        if isTerminal {
            put("\r\u{1B}[K        " + text)
            isMidLine = true
            return
        }
        if let progressAt, ContinuousClock.now - progressAt < .seconds(1) { return }
        progressAt = .now
        put("        \(text)\n")
    }

    private mutating func endProgress() {
        if isMidLine { put("\r\u{1B}[K") }
        isMidLine = false
        progressAt = nil
    }

    private func put(_ text: String) {
        Swift.print(text, terminator: "")
        fflush(nil)
    }

    /// `[########............]`
    private static func bar(_ done: Int, of all: Int) -> String {
        let width = 24
        let full = all == 0 ? width : done * width / all
        return "[" + String(repeating: "#", count: full) + String(repeating: ".", count: width - full) + "]"
    }
}
