import ArgumentParser

/// One unparsed value of a setting.
struct SettingInput: Sendable {
    enum Origin: Sendable { case flag, variable, secretVariable }

    /// The flag or variable that supplied the value.
    let name: String
    let origin: Origin
    let text: String
}

/// A setting with the values of its flag on one command line.
struct SettingArguments: Sendable {
    let setting: Setting
    let texts: [String]

    /// Returns the values of the flag or, if it is absent, those of the variables.
    func inputs(mergedWith environment: [String: String]) throws -> [SettingInput] {
        guard texts.isEmpty else {
            return texts.map { SettingInput(name: setting.flag, origin: .flag, text: $0) }
        }
        var values: [SettingInput] = []
        var secrets: [SettingInput] = []
        for variable in setting.variables {
            guard let text = environment[variable.name] else { continue }
            if setting.rejectsEmptyVariables, text.allSatisfy(\.isWhitespace) {
                throw ValidationError("\(variable.name) is set but empty")
            }
            if text.isEmpty { continue }
            switch variable {
            case .value(let name):
                values.append(SettingInput(name: name, origin: .variable, text: text))
            case .list(let name):
                values += text.split(separator: " ").map {
                    SettingInput(name: name, origin: .variable, text: String($0))
                }
            case .secret(let name):
                secrets.append(SettingInput(name: name, origin: .secretVariable, text: text))
            }
        }
        return values.isEmpty ? secrets : values
    }
}
