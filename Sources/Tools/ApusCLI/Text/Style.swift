import Foundation

/// The color and width settings of terminal output.
package struct Style: Sendable {
    /// A text color or weight. The raw values are ECMA-48 SGR codes.
    package enum Color: String, Sendable {
        case bold = "1", faint = "2", red = "31", green = "32", yellow = "33", blue = "36"
    }

    package var usesColor: Bool
    /// The terminal width, or `nil` for no limit.
    package var columns: Int?

    package static let plain = Style(usesColor: false)

    /// The style for standard output. It uses color only on a terminal, and only if `NO_COLOR` is not set
    /// (https://no-color.org).
    package static var automatic: Style {
        Style(
            usesColor: isTerminal && (environment("NO_COLOR") ?? "").isEmpty
                && environment("TERM") != "dumb",
            columns: isTerminal ? terminalSize(\.ws_col) : nil)
    }

    static func terminalSize(_ dimension: KeyPath<winsize, UInt16>) -> Int? {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 else { return nil }
        return size[keyPath: dimension] > 0 ? Int(size[keyPath: dimension]) : nil
    }

    package static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }

    private static func environment(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }

    package func callAsFunction(_ colour: Color, _ text: String) -> String {
        usesColor && !text.isEmpty ? "\u{1B}[\(colour.rawValue)m\(text)\u{1B}[0m" : text
    }

    /// Returns the color for the status of a run or an operation.
    package static func color(ofStatus status: String) -> Color? {
        switch status {
        case "completed": .green
        case "failed", "cancelled", "stalled", "quarantined", "timedOut", "inDoubt": .red
        case "retrying", "rollingBack", "parked": .yellow
        case "running", "pending": .blue
        default: nil
        }
    }

    package func status(_ status: String) -> String {
        Self.color(ofStatus: status).map { self($0, status) } ?? status
    }
}
