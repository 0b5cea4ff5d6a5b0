import ApusProtocol
import ArgumentParser
import Foundation

/// The parsed values of a node's settings, after flags have overridden variables.
///
/// Invariant: a setting that is set takes effect, is rejected, or is named in a warning. The only exception
/// is a variable that clients also read.
struct MergedSettings {
    private struct Assignment {
        let setting: Setting
        /// The first value, which names the setting in messages.
        let input: SettingInput
        let changes: [Setting.Change]
    }

    private let settings: [Setting]
    private let variableNames: [String]
    private var assignments: [Assignment] = []

    init(_ arguments: [SettingArguments], environment: [String: String]) throws {
        settings = arguments.map(\.setting)
        variableNames = environment.keys.sorted()
        for argument in arguments {
            let inputs = try argument.inputs(mergedWith: environment)
            let changes = try inputs.compactMap(argument.setting.parse)
            guard let input = inputs.first, !changes.isEmpty else { continue }
            assignments.append(Assignment(setting: argument.setting, input: input, changes: changes))
        }
    }

    /// Checks the rules of each setting that is set, and applies its values.
    func apply(to options: inout NodeOptions) throws {
        options.warnings += misspellings
        for assignment in assignments {
            let input = assignment.input
            // `--data` is the first setting, so it has already been applied.
            let directory: String = options.node.dataDirectory
            let brokenRule = assignment.setting.rules.first { !holds($0, dataDirectory: directory) }
            switch brokenRule {
            case nil:
                for change in assignment.changes { change(&options) }
            case .requires(let flags), .requiresAtFirstStart(let flags):
                throw ValidationError("\(input.name) requires \(names(of: flags))")
            case .usedWith(let flag) where input.origin != .flag:
                options.warnings.append(
                    "the environment variable \(input.name) is ignored without \(names(of: [flag]))")
            case .usedByClientsOrWith where input.origin != .flag:
                break
            case .usedWith(let flag), .usedByClientsOrWith(let flag):
                throw ValidationError("\(input.name) requires \(names(of: [flag]))")
            case .excludes(let flag, let advice):
                let other = firstInput(of: flag)?.name ?? flag
                throw ValidationError("\(input.name) cannot be combined with \(other); \(advice)")
            }
        }
    }

    private func holds(_ rule: Setting.Rule, dataDirectory: String) -> Bool {
        switch rule {
        case .requires(let flags): flags.contains { firstInput(of: $0) != nil }
        case .requiresAtFirstStart(let flags):
            flags.contains { firstInput(of: $0) != nil }
                || FileManager.default.fileExists(atPath: dataDirectory + "/identity")
        case .usedWith(let flag), .usedByClientsOrWith(let flag): firstInput(of: flag) != nil
        case .excludes(let flag, _): firstInput(of: flag) == nil
        }
    }

    private func firstInput(of flag: String) -> SettingInput? {
        assignments.first { $0.setting.flag == flag }?.input
    }

    /// Lists the flags and variables of some settings as alternatives.
    private func names(of flags: [String]) -> String {
        settings.filter { flags.contains($0.flag) }
            .map { ([$0.flag] + $0.variables.map(\.name)).joined(separator: " or ") }
            .joined(separator: ", or ")
    }

    /// A warning for each variable whose name is almost that of a setting. Such a variable is not an error,
    /// because the program or its platform can define it for another purpose.
    private var misspellings: [String] {
        let prefix = "APUS_"
        let known = settings.flatMap(\.variables).map(\.name) + [BackupOptions.keyFileVariable]
        let suffixes = known.map { String($0.dropFirst(prefix.count)) }
        let unknown = variableNames.filter { $0.uppercased().hasPrefix(prefix) && !known.contains($0) }
        return unknown.compactMap { name in
            Spelling.nearest(to: String(name.dropFirst(prefix.count)), among: suffixes).map {
                "the environment variable \(name) is ignored; did you mean \(prefix)\($0)?"
            }
        }
    }
}
