# shellcheck shell=bash
# The stages of .ci/run, and the paths that can affect each.

all_stages=(format lint-scripts site tests examples console diagram pytest-plugin clients seeds planted-bugs lints rustdoc)

# Prints the stages that a change of this path can fail. The first pattern that matches decides, and an unknown path affects all.
# The stage `tidy` is the part of `tests` that reads every file.
stages_of() {
    case $1 in
    docs/embedding.md) echo site tests clients ;;
    docs/examples/*) echo lint-scripts site tests pytest-plugin clients ;;
    docs/* | README.md) echo lint-scripts site tests clients ;;
    scenarios/* | sim/MUTANTS.md) echo site tests diagram clients seeds planted-bugs ;;
    *.md) echo site tidy ;;
    */tests/data/* | */tests/vectors/*) echo lint-scripts tests clients ;;
    core/tests/* | net/tests/* | sim/*tests/* | server/*tests/* | tests/tools/*) echo format tests lints ;;
    net/* | server/* | sim/cli/*) echo "${all_stages[@]/planted-bugs/}" ;;
    packaging/pytest/*) echo lint-scripts tidy pytest-plugin clients ;;
    packaging/*) echo lint-scripts tests clients ;;
    tests/clients/* | tests/kubernetes/*) echo lint-scripts tidy clients ;;
    tests/console/* | tests/picture/*) echo lint-scripts tidy console diagram ;;
    tests/*) echo lint-scripts tidy ;;
    *) echo "${all_stages[@]}" ;;
    esac
}
