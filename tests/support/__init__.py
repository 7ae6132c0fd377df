"""What the tests share. Look here before you write a fixture. The most used file of each group comes first.

Tiny models          tiny_pipelines (the families), stock_pipelines, real_size_pipelines (no weights), tiny_sd/,
                     foreign_models, single_files, edited_models, random_students, ddpm, exact_teachers, renderer,
                     scaled_pans, stock_outputs
Users' own code      own_modules, own_trainers, new_families
Short trainings      short_settings, mixture_runs, trainers, round_trip (train, resume, export, sample), parallel_runs,
                     thread_ranks
The paper            paper_algorithm (an independent transcription), against_paper
Made-up samples      moving_squares, two_folders, panning_clips, moving_photographs, film_clips, real_motion, true_flow,
                     moving_subjects, blank_clips, exact_clips, embeddings, random_tensors
Damaged samples      viewer_students (a student's artefacts), engine_faults (an engine's bugs)
Results and reports  result_folders, measured, joint_reports, paired_names, added_metrics, html_pages, browser,
                     measured_pans, advice
Metrics' networks    published_networks (random weights), stand_in_network, optional_networks, tiny_judge, fingerprints,
                     trained_weights
Services             hub, github_action, trackers, wandb_server
Devices              simulation/ (GPUs), moves, without_float64
Failures             interruptions, forks, ci_project, hostile_inputs, hostile_formats, sandbox
Messages             wording (the phrases that tests may pin), scrambled
The environment      installation, at_startup/, preloaded, versions, systems, folder_contents
"""
