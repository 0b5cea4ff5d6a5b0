# These flags shorten the build by omitting debug information and part of the index. Changing them rebuilds everything.
FLAGS = -debug-info-format none -Xswiftc -index-ignore-system-modules \
	$(if $(and $(filter Linux,$(shell uname)),$(shell command -v ld.lld 2> /dev/null)),-Xswiftc -use-ld=lld) \
	-Xswiftc -driver-batch-size-limit -Xswiftc 100

.PHONY: build run test flags

build:
	swift build $(FLAGS) --product App

run:
	swift run $(FLAGS) App

test:
	swift test $(FLAGS)

flags:
	@echo $(FLAGS)
