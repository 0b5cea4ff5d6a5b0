import ApusCLI
import ArgumentParser

/// The entry point of `apus`. The target is not named `apus`, because its folder would collide with `Apus` on
/// case-insensitive file systems.
@main
enum ApusCommand {
    static func main() async { await OperatorCommand.runProgram() }
}
