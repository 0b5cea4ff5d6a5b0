import ApusExecutor
import ApusRuntime
import Foundation

extension FuzzTarget {
    /// Checks that the conclusions from any `running` file can be stored for the next process.
    ///
    /// The file is mostly zeros, so an input has only the words at `ledgerWords`, and then the JSON text.
    package static let exitLedger = FuzzTarget("ExitLedger", corpus: ledgers) { bytes in
        _ = ExitLedger.decode(bytes, bootID: nil)
        var file = [UInt8](repeating: 0, count: 3_072 * 8)
        for (index, byte) in bytes.prefix(ledgerWords.count * 8).enumerated() {
            file[ledgerWords[index / 8] * 8 + index % 8] = byte
        }
        guard let (history, _) = ExitLedger.decode(file + bytes.dropFirst(ledgerWords.count * 8), bootID: nil)
        else { return ledgers.contains(bytes) ? "a valid file was rejected" : nil }
        return (try? JSONDecoder().decode(ExitSuspects.self, from: JSONEncoder().encode(history))) == history
            ? nil : "the history changed when it was stored: \(history)"
    }

    /// The indexes of the records' first words, and of one marker of each type.
    private static let ledgerWords: [Int] = [0, 2, 8, 9, 10, 72, 73, 136, 137, 138, 256, 2_304]

    private static let ledgers: [[UInt8]] = [
        [9, 0, 0, 0, 0, 0, 0, 8, 1, 4, 6, 13], [0, 9, 0, 0, 0, 0, 0, 8, .max, 4, 4, 5],
        [0, 0, .max, 4, 0x61, 0, 0, 0, 0, 0, 6, 0], [0, 0, 0, 0, 0, 9, 4, 0, 0, 0, 7, 0],
        [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 6, 0],
    ].map { (words: [UInt64]) in
        let text = """
            {"version":1,"suspects":{"strikes":[4,[{"time":1,"reason":"r"}]],"suspects":[4,1],\
            "firstSuspects":[4],"unconfirmed":[],"unexplainedExits":[4,\(Int.max)]}}
            """
        return words.flatMap { withUnsafeBytes(of: $0, Array.init) } + text.utf8
    }
}
