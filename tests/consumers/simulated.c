/*
 * A program that needs libkvsim.
 */
#include <kv_sim.h>

int main(void)
{
    kv_sim_options options = KV_SIM_OPTIONS_INIT;
    kv_sim *sim;

    options.machines = 1;
    if (kv_sim_new(&options, &sim) != KV_OK)
        return 1;
    kv_sim_free(sim);
    return 0;
}
