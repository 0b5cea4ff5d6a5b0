import Apus

/// The kinds of actors that the node serves. A property's name is the kind's name in URLs.
public struct Actors: Registry {
    let counter = Counter()
    let order = Order()

    public init() {}
}
