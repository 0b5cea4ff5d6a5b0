import ArgumentParser

/// The `--json` flag of the commands that contact no node. The others have it in `CommonOptions`.
struct JSONOption: ParsableArguments {
    @Flag(name: .customLong("json"), help: "Print one JSON object instead of text.")
    var isSet: Bool = false
}
