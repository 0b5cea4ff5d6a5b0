import ApusModels

/// The settings that are common to all model providers.
public struct ProviderSettings: Sendable {
    /// The provider's name for the model.
    public var name: String
    /// Headers to add to each request, such as `anthropic-beta`.
    public var headers: [String: String]
    /// Members to add to each request's body, such as `["reasoning_effort": "low"]`.
    public var extraBody: RawJSON
    /// The maximum time to wait for more data from the server, or `nil` for no limit.
    public var idleTimeout: Duration? = .seconds(300)
}

/// A model that is accessed through a provider's HTTP API. You can read and set the properties of
/// ``settings`` directly on the model.
@dynamicMemberLookup
public protocol ProviderModel: ChatModel, CustomStringConvertible {
    var settings: ProviderSettings { get set }
}

extension ProviderModel {
    /// Accesses a property of `settings` directly on the model.
    public subscript<Value>(dynamicMember setting: WritableKeyPath<ProviderSettings, Value>) -> Value {
        get { settings[keyPath: setting] }
        set { settings[keyPath: setting] = newValue }
    }

    /// The model's type and name. The API key is omitted.
    public var description: String { "\(Self.self)(\(settings.name))" }
}
