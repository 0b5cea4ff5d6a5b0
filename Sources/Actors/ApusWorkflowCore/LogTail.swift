import ApusBase

/// The last lines that the attempts of a step have logged.
package struct LogTail: Hashable, Sendable {
    package struct Line: Hashable, Sendable {
        /// In microseconds since 1970.
        package var time: UInt64
        package let attempt: UInt64
        package let level: String
        package let text: String

        package init(time: UInt64, attempt: UInt64, level: String, text: String) {
            self.time = time
            self.attempt = attempt
            self.level = level
            let fits: Bool = text.utf8.count <= LogTail.lineBytesMax
            self.text = fits ? text : text.prefix(bytes: LogTail.lineBytesMax - "…".utf8.count) + "…"
        }
    }

    package static let countMax: Int = 50
    package static let bytesMax: Int = 4 << 10
    package static let lineBytesMax: Int = 1 << 10

    package private(set) var lines: [Line] = []
    /// The number of earlier lines that did not fit.
    package private(set) var omittedCount: UInt64 = 0

    package init() {}

    package mutating func append(_ line: Line) {
        lines.append(line)
        var byteCount: Int = lines.reduce(0) { $0 + $1.text.utf8.count }
        while lines.count > Self.countMax || byteCount > Self.bytesMax {
            byteCount -= lines.removeFirst().text.utf8.count
            omittedCount += 1
        }
    }

    /// Appends the lines of `later`, and gives them the time at which the run received them.
    package mutating func append(_ later: LogTail, at time: UInt64) {
        if later.omittedCount > 0 {
            omittedCount += later.omittedCount + UInt64(lines.count)
            lines = []
        }
        for var line in later.lines {
            line.time = time
            append(line)
        }
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(omittedCount)
        writer.varint(lines.count)
        for line in lines {
            writer.varint(line.time)
            writer.varint(line.attempt)
            writer.string(line.level)
            writer.string(line.text)
        }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        omittedCount = try reader.varint().validatedCounter("the omitted log lines")
        for _ in 0..<(try reader.count("log lines", limit: Self.countMax)) {
            let line: Line = try Line(
                time: reader.varint(), attempt: reader.varint(), level: reader.string(), text: reader.string()
            )
            lines.append(line)
        }
    }
}
