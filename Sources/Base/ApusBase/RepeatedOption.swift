import Foundation

/// Detects a single-value command-line option that is given more than once. ArgumentParser would silently
/// keep only the last value.
package enum RepeatedOption {
    private struct Help: Decodable {
        struct Name: Decodable { var name: String }
        struct Argument: Decodable { var kind: String, isRepeating: Bool, names: [Name]? }
        struct Command: Decodable { var arguments: [Argument]? }
        var command: Command
    }

    /// Returns an error message for the first repeated option, or nil if there is none.
    /// - Parameter help: ArgumentParser's JSON description of the command that parsed the arguments.
    package static func problem(in arguments: [String], help: @autoclosure () -> String) throws -> String? {
        let given = arguments.prefix { $0 != "--" }.map { String($0.prefix { $0 != "=" }) }
        // Generating `help` is slow, so skip it unless at least two options are given.
        guard given.count(where: { $0.hasPrefix("--") }) > 1 else { return nil }
        let declared = try JSONDecoder().decode(Help.self, from: Data(help().utf8)).command.arguments ?? []
        for option in declared where option.kind == "option" && !option.isRepeating {
            let names = (option.names ?? []).map { "--\($0.name)" }
            if given.count(where: names.contains) > 1 { return "\(names[0]) can be given only once" }
        }
        return nil
    }
}
