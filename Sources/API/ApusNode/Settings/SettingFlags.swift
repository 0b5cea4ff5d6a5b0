import ArgumentParser

/// The settings of one section of the help.
protocol SettingGroup: SendableMetatype {
    /// The settings, in the order in which they are listed and applied.
    static var settings: [Setting] { get }
}

/// Declares the flags of a group to ArgumentParser, and collects their unparsed values.
///
/// ArgumentParser finds flags by reflection and delivers their values through `Decodable`. This type
/// implements both from the group's settings, so that a flag needs no property.
struct SettingFlags<Group: SettingGroup>: ParsableArguments, CustomReflectable {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    let arguments: [SettingArguments]

    init() { arguments = [] }

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: Key.self)
        arguments = try Group.settings.map {
            SettingArguments(setting: $0, texts: try Self.texts(of: $0, in: container))
        }
    }

    var customMirror: Mirror {
        let children: [Mirror.Child] = Group.settings.map {
            (label: $0.flag, value: Self.declaration(of: $0))
        }
        return Mirror(self, children: children)
    }

    private static func declaration(of setting: Setting) -> Any {
        let name = NameSpecification.customLong(String(setting.flag.dropFirst("--".count)))
        let help = ArgumentHelp(setting.help, valueName: setting.valueName)
        let completion: CompletionKind? = setting.choices.isEmpty ? nil : .list(setting.choices)
        switch setting.arity {
        case .noValue: return Flag<Bool>(wrappedValue: false, name: name, help: help)
        case .oneValue: return Option<String?>(name: name, help: help, completion: completion)
        case .repeated:
            return Option<[String]>(wrappedValue: [], name: name, help: help, completion: completion)
        }
    }

    private static func texts(
        of setting: Setting, in container: KeyedDecodingContainer<Key>
    ) throws -> [String] {
        let key = Key(stringValue: setting.flag)
        switch setting.arity {
        case .noValue:
            let isGiven = try container.decode(Flag<Bool>.self, forKey: key).wrappedValue
            return isGiven ? ["true"] : []
        case .oneValue:
            let text = try container.decode(Option<String?>.self, forKey: key).wrappedValue
            return text.map { [$0] } ?? []
        case .repeated:
            return try container.decode(Option<[String]>.self, forKey: key).wrappedValue
        }
    }
}
