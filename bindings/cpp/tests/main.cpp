/*
 * Runs all tests of kv.hpp, or those whose names are the arguments.
 */
#include "test.hpp"

#include <iostream>

int main(int argc, char **argv)
{
    try {
        const std::vector<std::string_view> chosen(argv + 1, argv + argc);
        const std::filesystem::path top = std::filesystem::current_path();
        int passed = 0;

        for (const test *t = test::first; t; t = t->next) {
            if (!chosen.empty() && std::count(chosen.begin(), chosen.end(), t->name) == 0)
                continue;
            std::cerr << t->name << '\n';
            std::filesystem::create_directory(top / t->name);
            std::filesystem::current_path(top / t->name);
            t->run();
            passed++;
        }
        std::cout << passed << " passed\n";
        return passed > 0 ? 0 : 1;
    } catch (const std::exception &e) {
        std::cerr << e.what() << '\n';
        return 1;
    }
}
