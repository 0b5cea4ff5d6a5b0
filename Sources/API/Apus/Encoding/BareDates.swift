import ApusProtocol
import Foundation
import Synchronization

/// Rejects a client's date that is a number without `DateMarker`, because its epoch and unit are unknown.
///
/// A decoder cannot see the marker, so the numbers are collected during decoding, and compared with the JSON
/// afterwards. A custom decoder that catches errors therefore cannot hide the rejection.
enum BareDates {
    private typealias Paths = [Double: [any CodingKey]]

    /// The numbers that one decoding has read as dates, each with its first place.
    private final class Readings: Sendable { let paths: Mutex<Paths> = Mutex([:]) }

    @TaskLocal private static var readings: Readings?

    /// The date strategy for inputs.
    @Sendable static func read(_ decoder: any Decoder) throws -> Date {
        if let readings, let number = try? decoder.singleValueContainer().decode(Double.self) {
            let path: [any CodingKey] = decoder.codingPath
            readings.paths.withLock { paths in
                if paths[number] == nil { paths[number] = path }
            }
        }
        return try DateCoding.read(decoder)
    }

    /// Decodes `json`, and throws if `decode` has read a bare number as a date.
    static func rejecting<Value>(in json: [UInt8], _ decode: ([UInt8]) throws -> Value) throws -> Value {
        let first = Readings()
        let value: Value = try $readings.withValue(first) { try decode(json) }
        let paths: Paths = first.paths.withLock { $0 }
        guard !paths.isEmpty else { return value }
        let numbers: DateMarker.Numbers = DateMarker.numbers(in: json)
        try reject(paths.filter { !numbers.dates.contains($0.key) })
        guard paths.keys.contains(where: numbers.others.contains) else { return value }

        // A number occurs both with and without the marker. Only the bare one remains in the text form.
        let second = Readings()
        let text: [UInt8] = DateMarker.asText(json)
        _ = try? $readings.withValue(second) { try decode(text) }
        let datesWithoutText: Set<Double> = DateMarker.numbers(in: text).dates
        try reject(second.paths.withLock { $0 }.filter { !datesWithoutText.contains($0.key) })
        return value
    }

    private static func reject(_ paths: Paths) throws {
        guard let path = paths.min(by: { $0.key < $1.key })?.value else { return }
        let advice: String = """
            a bare number is ambiguous as a date; send text like "2026-07-01T09:00:00Z", or seconds since \
            2001 with the exponent E+000, like 804589200E+000
            """
        throw DecodingError.dataCorrupted(DecodingError.Context(codingPath: path, debugDescription: advice))
    }
}
