/*
 * Saves a player in one atomic batch, and lists what was saved.
 *
 *     c++ -std=c++17 example.cpp -o example -lkv && ./example
 */
#include <iostream>
#include <kv.hpp>

int main()
{
    try {
        libkv::store db("data");
        libkv::keyspace players = db.space("players");

        players.new_batch().put("7/gold", "120").put("7/level", "3").commit();
        for (const libkv::entry &e : players.scan(libkv::range::with_prefix("7/")))
            std::cout << e.key << " = " << e.value << '\n';
    } catch (const std::exception &e) {
        std::cerr << e.what() << '\n';
        return 1;
    }
}
