import ArgumentParser

/// The declaration of one node setting: its flag, variables, format, prerequisites and effect.
struct Setting: Sendable {
    /// An environment variable that supplies the setting if its flag is absent.
    enum Variable: Sendable {
        /// Holds one value.
        case value(String)
        /// Holds space-separated values.
        case list(String)
        /// Holds a secret instead of the path of its file. It applies only if no file is named.
        case secret(String)

        var name: String {
            switch self {
            case .value(let name), .list(let name), .secret(let name): name
            }
        }
    }

    /// A relation to other settings, which are identified by their flags. Rules are checked in order.
    enum Rule: Sendable {
        /// One of the other settings must be set, because ignoring this setting would be harmful.
        case requires([String])
        /// Like `requires`, but only for a data directory that no node has used yet.
        case requiresAtFirstStart([String])
        /// The setting has no effect without the other one. Its flag is then rejected. Its variable only
        /// causes a warning, because differently configured nodes can share an environment.
        case usedWith(String)
        /// Like `usedWith`, but without the warning, because clients read the same variable.
        case usedByClientsOrWith(String)
        /// The other setting must not be set.
        case excludes(String, advice: String)
    }

    /// How the flag is written on the command line.
    enum Arity: Sendable { case noValue, oneValue, repeated }

    typealias Change = (inout NodeOptions) -> Void

    let flag: String
    let variables: [Variable]
    let rules: [Rule]
    let arity: Arity
    /// Whether an empty variable is an error. Otherwise it counts as unset.
    let rejectsEmptyVariables: Bool
    let help: String
    let valueName: String?
    let choices: [String]
    /// Parses one value. Returns nil if the value leaves the setting unset, as `false` does for a switch.
    let parse: @Sendable (SettingInput) throws -> Change?

    /// - Parameter apply: Stores a valid value. It is called for each value of a repeated setting.
    init<Value>(
        _ flag: String, _ format: SettingFormat<Value>, variables: [Variable], rules: [Rule] = [],
        rejectsEmptyVariables: Bool = false, help: String,
        apply: @escaping @Sendable (inout NodeOptions, Value) -> Void
    ) {
        self.flag = flag
        self.variables = variables
        self.rules = rules
        self.rejectsEmptyVariables = rejectsEmptyVariables
        self.help = [help, format.range.map { "Range: \($0)." }, Self.help(for: variables)]
            .compactMap { $0 }.joined(separator: " ")
        arity = format.arity
        valueName = format.valueName
        choices = format.choices
        parse = { input in
            do {
                guard let value = try format.parse(input) else { return nil }
                return { apply(&$0, value) }
            } catch {
                throw ValidationError("\(input.name) is \"\(input.text)\"; \(error)")
            }
        }
    }

    private static func help(for variables: [Variable]) -> String? {
        let forms: [String] = variables.map { variable in
            switch variable {
            case .value(let name): name
            case .list(let name): "\(name) (space-separated)"
            case .secret(let name): "\(name) for the secret itself"
            }
        }
        return forms.isEmpty ? nil : "Environment: \(forms.joined(separator: ", or "))."
    }
}
