import ApusProtocol
import ArgumentParser

/// The spelling and the range of a setting's values.
struct SettingFormat<Value>: Sendable {
    /// The placeholder for the value in the help.
    var valueName: String?
    var arity: Setting.Arity = .oneValue
    /// The range to state in the help.
    var range: String?
    /// The values that shell completion offers.
    var choices: [String] = []
    /// Returns the value, or nil to leave the setting unset. An error describes the expected text.
    let parse: @Sendable (SettingInput) throws -> Value?

    /// The same format for a flag that can be given several times.
    var repeated: Self {
        var format = self
        format.arity = .repeated
        return format
    }

    /// A format that rejects the texts for which `parse` returns nil.
    static func parsed(
        _ valueName: String, expected: String, by parse: @escaping @Sendable (String) throws -> Value?
    ) -> Self {
        Self(valueName: valueName) { input in
            guard let value = try parse(input.text) else { throw ValidationError("expected \(expected)") }
            return value
        }
    }
}

extension SettingFormat where Value == Void {
    /// A flag without a value, whose variable is a Boolean.
    static var toggle: Self {
        Self(arity: .noValue) { input in
            switch input.text.lowercased() {
            case "true", "1", "yes", "on": return ()
            case "false", "0", "no", "off": return nil
            default: throw ValidationError("expected true or false")
            }
        }
    }
}

extension SettingFormat where Value == String {
    static func text(_ valueName: String) -> Self { Self(valueName: valueName) { $0.text } }
}

extension SettingFormat where Value == Int {
    static func number(_ valueName: String, in range: ClosedRange<Int>) -> Self {
        let bounds = "\(range.lowerBound) to \(range.upperBound)"
        var format = parsed(valueName, expected: "a whole number from \(bounds)") { text in
            Int(text).flatMap { range.contains($0) ? $0 : nil }
        }
        format.range = bounds
        return format
    }

    static func number(_ valueName: String, atLeast minimum: Int) -> Self {
        parsed(valueName, expected: "a whole number of at least \(minimum)") { text in
            Int(text).flatMap { $0 >= minimum ? $0 : nil }
        }
    }

    /// A size with a unit, in bytes.
    static func size(atLeastMiB minimum: Int) -> Self {
        parsed("size", expected: "a size of at least \(minimum)M, such as 4G") { text in
            let bytes = try Quantity.bytes(text)
            return bytes >= minimum << 20 ? bytes : nil
        }
    }
}

extension SettingFormat where Value == Duration {
    /// A number of seconds, or a duration with a unit.
    static var seconds: Self {
        Self(valueName: "duration") { .seconds(try Quantity.secondsOrDuration($0.text)) }
    }

    /// A whole number of seconds, or a duration with a unit.
    static func seconds(in range: ClosedRange<Int>) -> Self {
        let bounds: String = "\(range.lowerBound) to \(range.upperBound) seconds"
        var format = parsed("duration", expected: "\(bounds), such as 30, 30s or 5m") { text in
            let seconds: Int = try Quantity.countOrDuration(text)
            return range.contains(seconds) ? .seconds(seconds) : nil
        }
        format.range = bounds
        return format
    }

    /// A positive duration with a unit.
    static func duration(atMostDays days: UInt64) -> Self {
        parsed("duration", expected: "1s to \(days)d, such as 12h or 30d") { text in
            let seconds = try Quantity.seconds(text)
            return (1...days * 86_400).contains(seconds) ? .seconds(seconds) : nil
        }
    }
}

extension SettingFormat where Value: CaseIterable & RawRepresentable<String> & Sendable {
    static func choice(_ valueName: String, of _: Value.Type) -> Self {
        let names: [String] = Value.allCases.map(\.rawValue)
        var format = parsed(valueName, expected: "one of: \(names.joined(separator: ", "))") {
            Value(rawValue: $0)
        }
        format.choices = names
        return format
    }
}
